//! A WebSocket client of the protocol.

use futures_util::{SinkExt, StreamExt};
use serde_json::{Value as Json, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::error::Error;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::http::SOON;

/// One connection.
pub struct Socket {
    /// The connection itself.
    pub inner: WebSocketStream<TcpStream>,
    last: i64,
}

impl Socket {
    /// Connects to the default database and says hello.
    pub async fn start(address: &str) -> Socket {
        let mut socket = Socket::connect(address, "/", "hrana3", None).await.unwrap();
        socket.say(&json!({"type": "hello", "jwt": null})).await;
        assert_eq!(socket.hear().await, json!({"type": "hello_ok"}));
        socket
    }

    /// Connects, or gives the status of the refusal.
    pub async fn connect(
        address: &str,
        path: &str,
        protocols: &str,
        token: Option<&str>,
    ) -> Result<Socket, u16> {
        let mut request = format!("ws://{address}{path}").into_client_request().unwrap();
        let headers = request.headers_mut();
        if !protocols.is_empty() {
            headers.insert("sec-websocket-protocol", protocols.parse().unwrap());
        }
        if let Some(token) = token {
            headers.insert("authorization", format!("Bearer {token}").parse().unwrap());
        }
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        match client_async(request, stream).await {
            Ok((inner, _)) => Ok(Socket { inner, last: 0 }),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    /// Sends a message.
    pub async fn say(&mut self, message: &Json) {
        self.inner.send(Message::text(message.to_string())).await.unwrap();
    }

    /// Receives one; a close frame as `{"close": CODE, "reason": …}`, the end as null.
    pub async fn hear(&mut self) -> Json {
        loop {
            let message = tokio::time::timeout(SOON, self.inner.next()).await.expect("an answer");
            match message {
                Some(Ok(Message::Text(text))) => return serde_json::from_str(&text).unwrap(),
                Some(Ok(Message::Close(Some(frame)))) => {
                    return json!({"close": u16::from(frame.code), "reason": frame.reason.as_str()});
                }
                Some(Ok(Message::Close(None)) | Err(_)) | None => return Json::Null,
                Some(Ok(_)) => {}
            }
        }
    }

    /// Sends a request without waiting; gives its id.
    pub async fn send(&mut self, request: Json) -> i64 {
        self.last += 1;
        let id = self.last;
        self.say(&json!({"type": "request", "request_id": id, "request": request})).await;
        id
    }

    /// Sends a request and waits for its answer: the response, or the error's code.
    pub async fn ask(&mut self, request: Json) -> Result<Json, String> {
        let id = self.send(request).await;
        let answer = self.hear().await;
        assert_eq!(answer["request_id"], id, "{answer}");
        taken_apart(&answer)
    }

    /// Opens the stream `id`.
    pub async fn open(&mut self, id: i32) {
        self.ask(json!({"type": "open_stream", "stream_id": id})).await.unwrap();
    }

    /// Runs a statement on a stream: its rows, or the error's code.
    pub async fn run(&mut self, id: i32, sql: &str) -> Result<Json, String> {
        let response = self.ask(execute(id, sql)).await?;
        Ok(response["result"]["rows"].clone())
    }

    /// The one value of a query.
    pub async fn value(&mut self, id: i32, sql: &str) -> Json {
        self.run(id, sql).await.unwrap()[0][0]["value"].clone()
    }
}

/// The response of an answer, or the error's code.
pub fn taken_apart(answer: &Json) -> Result<Json, String> {
    match answer["type"].as_str() {
        Some("response_ok") => Ok(answer["response"].clone()),
        _ => Err(answer["error"]["code"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()),
    }
}

/// A request that runs one statement.
pub fn execute(id: i32, sql: &str) -> Json {
    json!({"type": "execute", "stream_id": id, "stmt": {"sql": sql}})
}
