//! Maps a URL to its broker.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use syncline_base::reloading::{Reloading, SecretFile};

use super::address::invalid;
use super::seam::{Broker, Call, Queue, Topic};

/// Parses a queue's URL without connecting. `docs/reference/queues.md` lists the forms.
pub fn broker(url: &str) -> Result<Arc<dyn Broker>> {
    let scheme = Address::new(url).scheme.unwrap_or_default();
    Ok(match scheme {
        "http" | "https" => Arc::new(super::node::NodeBroker::parse(url)?),
        #[cfg(feature = "nats")]
        "nats" => Arc::new(super::nats::Nats::parse(url)?),
        #[cfg(feature = "kafka")]
        "kafka" => Arc::new(super::kafka::Kafka::parse(url)?),
        "sqs" => Arc::new(super::sqs::Sqs::parse(url)?),
        _ if ["nats", "kafka"].contains(&scheme) => {
            return Err(invalid(format_args!(
                "this program was built without the feature `{scheme}`"
            )));
        }
        _ => return Err(invalid("its scheme is unknown")),
    })
}

/// The same for a URL that was read from `file`. New connections use the login that the file has by then.
pub fn broker_from_file(url: &str, file: SecretFile) -> Result<Arc<dyn Broker>> {
    let first = broker(url)?;
    let address = first.to_string();
    let parse = move |url: &str| {
        let next = broker(url)?;
        if next.to_string() != address {
            return Err(Error::invalid(
                codes::SECRET_FILE,
                "the URL in the file names another queue now",
            )
            .hint("only a new login takes effect at once; restart to use another queue"));
        }
        Ok(next)
    };
    Ok(Arc::new(RenewedBroker(Reloading::new(first).watching_secret(
        "the queue's URL",
        file,
        parse,
    ))))
}

struct RenewedBroker(Reloading<Arc<dyn Broker>>);

impl fmt::Display for RenewedBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.get(), f)
    }
}

impl Broker for RenewedBroker {
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>> {
        Box::pin(async { self.0.get().open(topic).await })
    }

    fn has_offsets(&self) -> bool {
        self.0.get().has_offsets()
    }

    fn gather_for(&self) -> Duration {
        self.0.get().gather_for()
    }
}
