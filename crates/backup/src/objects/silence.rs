//! Gives up on a store that has fallen silent, but never on an upload that is still going out.
//!
//! The library's own timeout runs from the start of a request to the head of its response, so on a slow link no part of
//! a snapshot would ever arrive. This layer replaces it:
//!
//! | stage | ends the request if it stalls |
//! | --- | --- |
//! | the body is written to the socket | the kernel, by the `TCP_USER_TIMEOUT` that the HTTP client sets |
//! | the socket's buffer drains, and the store works | the silence, plus the time for that buffer |
//! | the response's body arrives | the silence, from each chunk |

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService, ReqwestConnector,
};
use object_store::{ClientOptions, PutPayload};
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};

/// Linux buffers at most so much for a socket. It sizes the buffer by the link, so a slow one has far less.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct SilenceLimit {
    silence: Duration,
    /// The rate that is assumed for the bytes in the socket's buffer, whose progress cannot be seen.
    drained_bytes_per_second: usize,
}

pub(super) const SILENCE_LIMIT: SilenceLimit =
    SilenceLimit { silence: Duration::from_secs(120), drained_bytes_per_second: 4 << 10 };

impl HttpConnector for SilenceLimit {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The clients that fetch credentials come here too, and keep their total timeouts.
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(WatchedClient { client, limit: *self }))
    }
}

#[derive(Debug)]
struct WatchedClient {
    client: HttpClient,
    limit: SilenceLimit,
}

#[async_trait::async_trait]
impl HttpService for WatchedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let SilenceLimit { silence, drained_bytes_per_second } = self.limit;
        let (head, body) = request.into_parts();
        let buffered = body.content_length().min(SOCKET_BUFFER_BYTES);
        let draining = Duration::from_secs((buffered / drained_bytes_per_second) as u64);
        let (unsent, mut all_sent) = mpsc::channel(1);
        let request = HttpRequest::from_parts(head, tracked(body, unsent).await?);

        let fell_silent = async {
            all_sent.recv().await;
            sleep(silence + draining).await;
        };
        let response = tokio::select! {
            response = self.client.execute(request) => response?,
            () = fell_silent => return Err(timed_out()),
        };
        Ok(response.map(|body| HttpResponseBody::new(WatchedBody { body, silence, timer: None })))
    }
}

/// The same body, which keeps the channel of `unsent` open until the HTTP client has written and dropped all of it.
async fn tracked(
    mut body: HttpRequestBody,
    unsent: mpsc::Sender<()>,
) -> Result<HttpRequestBody, HttpError> {
    struct Unsent {
        bytes: Bytes,
        _unsent: mpsc::Sender<()>,
    }

    impl AsRef<[u8]> for Unsent {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    // This is no object's content. It is small, and the client keeps it for a redirect.
    if body.as_bytes().is_some() {
        return Ok(body);
    }
    let mut chunks = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        if let Ok(bytes) = frame?.into_data() {
            chunks.push(Bytes::from_owner(Unsent { bytes, _unsent: unsent.clone() }));
        }
    }
    Ok(PutPayload::from_iter(chunks).into())
}

struct WatchedBody {
    body: HttpResponseBody,
    silence: Duration,
    /// Runs while the reader waits for a chunk.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let WatchedBody { body, silence, timer } = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(context) {
            *timer = None;
            return Poll::Ready(frame);
        }
        ready!(timer.get_or_insert_with(|| Box::pin(sleep(*silence))).as_mut().poll(context));
        Poll::Ready(Some(Err(timed_out())))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn timed_out() -> HttpError {
    let cause = io::Error::new(io::ErrorKind::TimedOut, "the store does not answer");
    HttpError::new(HttpErrorKind::Timeout, cause)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::time::Instant;

    use syncline_base::net::run_blocking;

    use super::*;

    const MIB: usize = 1 << 20;
    const LIMIT: SilenceLimit =
        SilenceLimit { silence: Duration::from_millis(600), drained_bytes_per_second: usize::MAX };

    /// Uploads to a store that pauses after each MiB, sends `answer`, and then stays silent.
    fn upload(mebibytes: usize, answer: &'static str) -> Result<Bytes, HttpError> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/object", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let mut client = BufReader::new(listener.accept().unwrap().0);
            client.by_ref().lines().map_while(Result::ok).find(String::is_empty);
            let mut chunk = vec![0; MIB];
            for left in (0..mebibytes).rev() {
                client.read_exact(&mut chunk).unwrap();
                // The buffers may hold the rest.
                if left > 16 {
                    std::thread::sleep(Duration::from_millis(40));
                }
            }
            client.get_mut().write_all(answer.as_bytes()).unwrap();
            let _ = client.read_to_end(&mut Vec::new());
        });

        let _ = syncline_base::net::crypto_provider().install_default();
        let client = LIMIT.connect(&ClientOptions::new().with_allow_http(true)).unwrap();
        let body = HttpRequestBody::from(PutPayload::from(vec![0; mebibytes * MIB]));
        let request = hyper::Request::put(url).header("content-length", mebibytes * MIB);
        let request = request.body(body).unwrap();
        run_blocking(async { client.execute(request).await?.into_body().bytes().await })
    }

    #[test]
    fn an_upload_that_moves_outlasts_the_silence() {
        let began = Instant::now();
        assert_eq!(upload(44, "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").unwrap(), "ok");
        assert!(began.elapsed() > LIMIT.silence);
    }

    #[test]
    fn a_store_that_falls_silent_is_given_up() {
        for answer in ["", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\no"] {
            let error = upload(1, answer).unwrap_err();
            assert!(error.to_string().contains("does not answer"), "{error}");
        }
    }
}
