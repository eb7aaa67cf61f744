//! Signs a request to SQS with AWS Signature Version 4. Every request is a POST to `/`.

use std::collections::BTreeMap;

use ring::{digest, hmac};

use super::credentials::AccessKey;
use crate::change::Timestamp;

fn sha256(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

impl AccessKey {
    /// All headers of the request.
    pub fn sign(
        &self,
        (host, region): (&str, &str),
        action: &str,
        body: &str,
        now: Timestamp,
    ) -> BTreeMap<&'static str, String> {
        let time = now.to_string()[..19].replace(['-', ':'], "") + "Z";
        let mut headers = BTreeMap::from([
            ("content-type", "application/x-amz-json-1.0".into()),
            ("host", host.into()),
            ("x-amz-date", time.clone()),
            ("x-amz-target", format!("AmazonSQS.{action}")),
        ]);
        headers.extend(self.session_token.clone().map(|token| ("x-amz-security-token", token)));
        let names = headers.keys().copied().collect::<Vec<_>>().join(";");
        let lines: String =
            headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let request = sha256(&format!("POST\n/\n\n{lines}\n{names}\n{}", sha256(body)));
        let scope = format!("{}/{region}/sqs/aws4_request", &time[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
        let derive = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        let signature = hex::encode(
            scope
                .split('/')
                .chain([text.as_str()])
                .fold(format!("AWS4{}", self.secret).into_bytes(), derive),
        );
        headers.insert("authorization", format!("AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}", self.id));
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_the_one_that_botocore_computes() {
        let key = AccessKey {
            id: "ID".into(),
            secret: "secret".into(),
            session_token: Some("token".into()),
            expires: None,
        };
        let place = ("sqs.eu-west-1.amazonaws.com", "eu-west-1");
        let headers = key.sign(place, "ListQueues", "{}", "2026-01-02T03:04:05Z".parse().unwrap());
        assert!(headers["authorization"].ends_with(
            "Signature=e312710ad75e4b3736e2768ea7ad2486c59db07ddd69f753fcb09502a068b91f"
        ));
    }
}
