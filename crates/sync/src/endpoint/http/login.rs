//! The token for a gateway or a node.

use std::fmt;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// Credentials for a gateway.
#[derive(Clone, Default)]
pub struct Login {
    /// The token, if there is one.
    pub token: Option<String>,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", if self.token.is_some() { "a token" } else { "no token" })
    }
}

impl Login {
    /// From `SYNCLINE_TOKEN`, or the file that `SYNCLINE_TOKEN_FILE` names.
    pub fn from_environment() -> Result<Login> {
        if let Some(token) = variable("SYNCLINE_TOKEN") {
            return Ok(Login { token: Some(token.trim().to_owned()) });
        }
        let Some(file) = Login::token_file() else { return Ok(Login::default()) };
        let token = std::fs::read_to_string(&file).map_err(|e| {
            Error::invalid(
                codes::ENDPOINT_LOGIN,
                format!("the token's file {file} cannot be read: {e}"),
            )
            .hint("SYNCLINE_TOKEN_FILE names a file that holds the token and nothing else")
        })?;
        Ok(Login { token: Some(token.trim().to_owned()) })
    }

    /// The file that [`from_environment`](Self::from_environment) reads, if any.
    pub(crate) fn token_file() -> Option<String> {
        variable("SYNCLINE_TOKEN_FILE").filter(|_| variable("SYNCLINE_TOKEN").is_none())
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}
