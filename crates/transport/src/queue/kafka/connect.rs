//! Finds or creates a topic, and connects to its leader.
//!
//! Any broker of the URL tells where a topic is. Only the cluster's controller creates one, and only the leader of its
//! partition takes and serves its records.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rskafka::client::{Credentials, SaslConfig};
use rskafka::messenger::Messenger;
use rskafka::protocol::error::Error as Refusal;
use rskafka::protocol::messages::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use rskafka::protocol::primitives::{Boolean, Int32, String_};
use syncline_base::error::Result;
use syncline_base::net::http::CountingSocket;
use tokio::io::BufStream;
use tokio::net::TcpStream;

use super::partition::{KafkaConnection, Partition, Transport, check, only};
use super::settings::{DescribeTopic, create_request};
use crate::queue::address::{BrokerAddress, invalid};
use crate::queue::batch_size::BatchSize;
use crate::queue::seam::{Broker, Call, Queue, Topic, unavailable};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The brokers learn of a new topic a moment after it was created.
const FIND_ATTEMPTS: usize = 20;
const FIND_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Kafka {
    address: BrokerAddress,
    sasl: Option<SaslConfig>,
}

impl Kafka {
    pub fn parse(url: &str) -> Result<Kafka> {
        let address = BrokerAddress::parse(url, &["tls", "ca", "cert", "key", "sasl"])?;
        let name = address.parameter("sasl").unwrap_or("plain").to_ascii_lowercase();
        let mechanism = match name.as_str() {
            "plain" => SaslConfig::Plain,
            "scram-sha-256" => SaslConfig::ScramSha256,
            "scram-sha-512" => SaslConfig::ScramSha512,
            _ => return Err(invalid("sasl is plain, scram-sha-256 or scram-sha-512")),
        };
        let mut sasl = None;
        if let Some(user) = address.user.clone() {
            let password = address.password.clone().unwrap_or_default();
            sasl = Some(mechanism(Credentials::new(user, password)));
        }
        Ok(Kafka { address, sasl })
    }

    /// The connection adds what it sends and receives to `bytes`.
    async fn connect(&self, place: &str, bytes: Arc<AtomicU64>) -> Result<KafkaConnection> {
        let failed = |error: &dyn fmt::Display| unavailable(format!("{place}: {error}"));
        let (host, port) = place.rsplit_once(':').unwrap_or((place, "9092"));
        let host = host.trim_matches(['[', ']']);
        let port = port.parse::<u16>().map_err(|e| failed(&e))?;

        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port)));
        let socket = match connecting.await {
            Ok(Ok(socket)) => socket,
            Ok(Err(error)) => return Err(failed(&error)),
            Err(timed_out) => return Err(failed(&timed_out)),
        };
        socket.set_nodelay(true).map_err(|e| failed(&e))?;
        let socket = CountingSocket { stream: socket, bytes };
        let transport: Box<dyn Transport> = match self.address.tls().map_err(unavailable)? {
            None => Box::new(socket),
            Some(tls) => {
                let connector = tokio_rustls::TlsConnector::from(Arc::new(tls));
                let name = host.to_owned().try_into().map_err(unavailable)?;
                Box::new(connector.connect(name, socket).await.map_err(|e| failed(&e))?)
            }
        };

        let mut connection =
            Messenger::new(BufStream::new(transport), MAX_RESPONSE_BYTES, "syncline".into());
        connection.sync_versions().await.map_err(|e| failed(&e))?;
        if let Some(sasl) = &self.sasl {
            connection.do_sasl(sasl.clone()).await.map_err(|e| failed(&e))?;
        }
        Ok(connection)
    }

    /// Tries all brokers of the URL at once, so that a dead one costs no time.
    async fn connect_to_any(&self) -> Result<KafkaConnection> {
        let mut attempts = Vec::new();
        for host in &self.address.hosts {
            attempts.push(Box::pin(self.connect(host, Arc::default())));
        }
        assert!(!attempts.is_empty(), "an address has a host");
        let (connection, _slower) = futures_util::future::select_ok(attempts).await?;
        Ok(connection)
    }

    async fn connect_to(
        &self,
        cluster: &MetadataResponse,
        id: Option<Int32>,
        bytes: Arc<AtomicU64>,
    ) -> Result<KafkaConnection> {
        let broker = cluster.brokers.iter().find(|broker| Some(broker.node_id) == id);
        let broker = broker.ok_or_else(|| unavailable("the topic has no leader"))?;
        self.connect(&format!("{}:{}", broker.host.0, broker.port.0), bytes).await
    }

    /// Returns the cluster's metadata, with this topic alone.
    async fn find_or_create(&self, name: &str, topic: &Topic) -> Result<MetadataResponse> {
        let topics = Some(vec![MetadataRequestTopic { name: String_(name.into()) }]);
        // A topic that the broker created by itself would have the broker's settings.
        let request = MetadataRequest { topics, allow_auto_topic_creation: Some(Boolean(false)) };
        let connection = self.connect_to_any().await?;
        for _ in 0..FIND_ATTEMPTS {
            let cluster = connection.request(&request).await.map_err(unavailable)?;
            let error = only(&cluster.topics)?.error;
            if error != Some(Refusal::UnknownTopicOrPartition) {
                check("finding", name, error)?;
                return Ok(cluster);
            }
            self.create(&cluster, name, topic).await?;
            tokio::time::sleep(FIND_INTERVAL).await;
        }
        Err(unavailable("the topic does not appear"))
    }

    async fn create(&self, cluster: &MetadataResponse, name: &str, topic: &Topic) -> Result<()> {
        let controller = self.connect_to(cluster, cluster.controller_id, Arc::default()).await?;
        let request = create_request(name, topic, cluster.brokers.len());
        let response = controller.request(request).await.map_err(unavailable)?;
        let created = only(response.topics)?;
        match created.error {
            // Another node, or an earlier attempt, may have been first.
            None | Some(Refusal::TopicAlreadyExists) => Ok(()),
            Some(refusal) => {
                let details = created.error_message.and_then(|text| text.0).unwrap_or_default();
                Err(unavailable(format!("creating the topic {name}: {refusal} {details}")))
            }
        }
    }

    async fn open_partition(&self, topic: &Topic) -> Result<Partition> {
        let name = topic.name(&self.address.prefix);
        let cluster = self.find_or_create(&name, topic).await?;

        // Only the first partition is used, even if the topic has more: all readers must see one order.
        let partitions = &only(&cluster.topics)?.partitions;
        let first = only(partitions.iter().find(|partition| partition.partition_index.0 == 0))?;
        let replicas = first.replica_nodes.0.as_ref().map_or(0, Vec::len);

        let bytes = Arc::<AtomicU64>::default();
        let connection = self.connect_to(&cluster, Some(first.leader_id), bytes.clone()).await?;
        let settings =
            connection.request(DescribeTopic(name.clone())).await.map_err(unavailable)?;
        let warnings = settings.warnings(&name, topic, replicas);
        Ok(Partition {
            connection,
            name,
            largest: settings.largest_record(),
            warnings,
            cluster_id: cluster.cluster_id.and_then(|id| id.0),
            bytes,
            read_size: BatchSize::default(),
        })
    }
}

impl fmt::Display for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl Broker for Kafka {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        Box::pin(async {
            let partition = self.open_partition(topic).await?;
            Ok(Box::new(partition) as _)
        })
    }
}
