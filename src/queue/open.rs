//! Maps a URL to its broker.

use std::sync::Arc;

use super::address::invalid;
use super::seam::Broker;
use crate::error::Result;

/// Parses a queue's URL without connecting. `docs/relay.md` lists the forms.
pub fn broker(url: &str) -> Result<Arc<dyn Broker>> {
    let scheme = url.split("://").next().unwrap_or_default();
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
