//! Follows redirects, for a command line that reaches its node through a proxy. Nodes follow none.

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, LOCATION, USER_AGENT};
use hyper::{Method, Request, StatusCode};

use super::{HttpClient, HttpResponse, Lost, Timeout, request};

const MOST_REDIRECTS: usize = 10;

impl HttpClient {
    pub async fn send_following_redirects(
        &self,
        mut request: Request<Bytes>,
        timeout: Timeout,
    ) -> Result<HttpResponse, Lost> {
        for _ in 0..=MOST_REDIRECTS {
            let response = self.send(request.clone(), timeout).await?;
            let location = response.headers.get(LOCATION).and_then(|to| to.to_str().ok());
            match location.and_then(|to| redirected(&request, response.status, to)) {
                Some(next) => request = next,
                None => return Ok(response),
            }
        }
        Err(Lost::Unreachable("too many redirects".into()))
    }
}

/// The request that a redirect asks for. The token never goes to another origin.
fn redirected(sent: &Request<Bytes>, status: StatusCode, to: &str) -> Option<Request<Bytes>> {
    let (method, body) = match status.as_u16() {
        301..=303 => (Method::GET, Bytes::new()),
        307 | 308 => (sent.method().clone(), sent.body().clone()),
        _ => return None,
    };
    let origin = format!("{}://{}/", sent.uri().scheme()?, sent.uri().authority()?);
    let url = to.strip_prefix('/').map_or(to.to_owned(), |path| format!("{origin}{path}"));
    let mut next = request(method, &url, None, body).ok()?;
    if let Some(token) = sent.headers().get(AUTHORIZATION).filter(|_| url.starts_with(&origin)) {
        next.headers_mut().insert(AUTHORIZATION, token.clone());
    }
    if let Some(agent) = sent.headers().get(USER_AGENT) {
        next.headers_mut().insert(USER_AGENT, agent.clone());
    }
    Some(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_takes_the_token_to_its_own_origin_only() {
        let sent = request(Method::POST, "http://a:1/x", Some("secret"), "{}".into()).unwrap();
        let follow = |status, to| {
            let next = redirected(&sent, StatusCode::from_u16(status).unwrap(), to)?;
            let has_token = next.headers().contains_key(AUTHORIZATION);
            Some(format!("{} {} {} {has_token}", next.method(), next.uri(), next.body().len()))
        };
        assert_eq!(follow(307, "/y").unwrap(), "POST http://a:1/y 2 true");
        assert_eq!(follow(308, "http://a:10/y").unwrap(), "POST http://a:10/y 2 false");
        assert_eq!(follow(302, "https://a:1/y").unwrap(), "GET https://a:1/y 0 false");
        assert_eq!(follow(201, "/y"), None);
    }
}
