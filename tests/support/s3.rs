//! A small S3 in the test's process, with one bucket. A test can edit its objects, fill it, and make requests fail.
//!
//! It notes every request. It does not check signatures, and a listing has one page.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

use syncline_base::change::{Clock, SystemClock, Timestamp};

/// With a key in the environment, no other source of credentials is asked.
pub const LOGIN: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];

/// [`LOGIN`] for a node's `start_with`.
pub fn login() -> [(&'static str, String); 2] {
    LOGIN.map(|(name, value)| (name, value.to_owned()))
}

#[derive(Debug, Clone)]
pub struct Request {
    /// The HTTP method, or `LIST`.
    pub method: String,
    /// The object's key, or the prefix of a listing.
    pub key: String,
    /// The size of the body.
    pub bytes: usize,
    pub query: BTreeMap<String, String>,
    headers: Vec<String>,
}

impl Request {
    /// `name` is in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn read(client: &TcpStream) -> Option<(Request, Vec<u8>)> {
        let mut reader = BufReader::new(client);
        let mut lines = reader.by_ref().lines().map_while(Result::ok);
        let first = lines.next()?.replace("%2F", "/");
        let headers = lines.take_while(|line| !line.is_empty()).collect();
        let (method, target) = first.strip_suffix(" HTTP/1.1")?.split_once(' ')?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query: BTreeMap<_, _> =
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let (method, key) = if query.contains_key("list-type") {
            ("LIST", query.get("prefix").cloned().unwrap_or_default())
        } else {
            (method, path.strip_prefix("/bucket/")?.to_owned())
        };
        let mut request = Request { method: method.into(), key, bytes: 0, query, headers };
        request.bytes = request.header("content-length").map_or(0, |it| it.parse().unwrap());
        let mut body = vec![0; request.bytes];
        reader.read_exact(&mut body).ok()?;
        Some((request, body))
    }
}

/// What happens to an intercepted request.
#[derive(Debug, Clone, Copy)]
pub enum Answer {
    /// It has no effect, and gets this status and error code.
    Refuse(u16, &'static str),
    /// It waits for [`S3::heal`], and then takes effect.
    Hang,
    /// The connection closes after so many bytes of the response's body.
    CutAfter(usize),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    pub content: Vec<u8>,
    pub modified: Timestamp,
}

type Interceptor = Box<dyn FnMut(&Request) -> Option<Answer> + Send>;

#[derive(Default)]
pub struct S3State {
    pub objects: BTreeMap<String, Object>,
    pub requests: Vec<Request>,
    /// An upload is refused if the objects would then have more bytes than this.
    pub capacity: Option<usize>,
    /// The parts of each multipart upload, by their numbers. Its index is its id.
    uploads: Vec<BTreeMap<u32, Vec<u8>>>,
    interceptor: Option<Interceptor>,
}

pub struct S3 {
    pub endpoint: String,
    state: Mutex<S3State>,
    healed: Condvar,
}

impl S3 {
    /// Its threads end with the test's process.
    pub fn start() -> Arc<S3> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let s3 = Arc::new(S3 { endpoint, state: Mutex::default(), healed: Condvar::new() });
        let shared = s3.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let s3 = shared.clone();
                thread::spawn(move || while s3.serve(&client).is_some() {});
            }
        });
        s3
    }

    /// The URL of a backup whose keys begin with `path`.
    pub fn location(&self, path: &str) -> String {
        format!("s3://bucket/{path}?endpoint={}", self.endpoint)
    }

    pub fn state(&self) -> MutexGuard<'_, S3State> {
        self.state.lock().unwrap()
    }

    /// `interceptor` sees each request from now on. It must not call [`state`](Self::state).
    pub fn intercept(&self, interceptor: impl FnMut(&Request) -> Option<Answer> + Send + 'static) {
        self.state().interceptor = Some(Box::new(interceptor));
    }

    pub fn heal(&self) {
        self.state().interceptor = None;
        self.healed.notify_all();
    }

    fn serve(&self, mut client: &TcpStream) -> Option<()> {
        let (request, body) = Request::read(client)?;
        let mut state = self.state();
        state.requests.push(request.clone());
        let answer = state.interceptor.as_mut().and_then(|interceptor| interceptor(&request));
        if let Some(Answer::Hang) = answer {
            state = self.healed.wait_while(state, |it| it.interceptor.is_some()).unwrap();
        }
        let Response { status, headers, body } = match answer {
            Some(Answer::Refuse(status, code)) => Response::error(status, code),
            _ => state.execute(&request, body),
        };
        drop(state);

        let head =
            format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n{headers}\r\n", body.len());
        let whole = if request.method == "HEAD" { 0 } else { body.len() };
        let sent =
            if let Some(Answer::CutAfter(bytes)) = answer { bytes.min(whole) } else { whole };
        client.write_all(&[head.as_bytes(), &body[..sent]].concat()).ok()?;
        (sent == whole).then_some(())
    }
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Response {
    fn ok(body: impl Into<Vec<u8>>) -> Response {
        Response { status: 200, headers: "etag: \"0\"\r\n".into(), body: body.into() }
    }

    fn error(status: u16, code: &str) -> Response {
        Response { status, ..Response::ok(format!("<Error><Code>{code}</Code></Error>")) }
    }
}

impl S3State {
    /// The bytes of all objects.
    pub fn used(&self) -> usize {
        self.objects.values().map(|object| object.content.len()).sum()
    }

    fn execute(&mut self, request: &Request, body: Vec<u8>) -> Response {
        let upload: Option<usize> = request.query.get("uploadId").map(|id| id.parse().unwrap());
        match (request.method.as_str(), upload) {
            ("LIST", None) => return self.list(&request.key),
            ("GET" | "HEAD", None) => return self.get(request),
            ("PUT", None) => return self.put(request, body),
            ("DELETE", None) => _ = self.objects.remove(&request.key),
            ("POST", None) => {
                let id = self.uploads.len();
                self.uploads.push(BTreeMap::new());
                return Response::ok(format!("<Result><UploadId>{id}</UploadId></Result>"));
            }
            ("PUT", Some(id)) => {
                self.uploads[id].insert(request.query["partNumber"].parse().unwrap(), body);
            }
            ("POST", Some(id)) => {
                let parts: Vec<_> = std::mem::take(&mut self.uploads[id]).into_values().collect();
                return self.put(request, parts.concat());
            }
            ("DELETE", Some(id)) => self.uploads[id].clear(),
            _ => panic!("a backup does not need {request:?}"),
        }
        Response::ok("")
    }

    fn list(&self, prefix: &str) -> Response {
        let mut found = String::new();
        for (key, Object { content, modified }) in &self.objects {
            if key.starts_with(prefix) {
                found += &format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>{modified}</LastModified></Contents>",
                    content.len()
                );
            }
        }
        Response::ok(format!("<ListBucketResult>{found}</ListBucketResult>"))
    }

    fn get(&self, request: &Request) -> Response {
        let Some(Object { content, modified }) = self.objects.get(&request.key) else {
            return Response::error(404, "NoSuchKey");
        };
        let mut headers = format!("etag: \"{}\"\r\n", modified.0);
        let Some(range) = request.header("range") else {
            return Response { status: 200, headers, body: content.clone() };
        };
        // A download that resumes asks for all the rest.
        let first: usize = range.split(['=', '-']).nth(1).unwrap().parse().unwrap();
        headers +=
            &format!("content-range: bytes {first}-{}/{}\r\n", content.len() - 1, content.len());
        Response { status: 206, headers, body: content[first..].to_vec() }
    }

    fn put(&mut self, request: &Request, content: Vec<u8>) -> Response {
        if request.header("if-none-match").is_some() && self.objects.contains_key(&request.key) {
            return Response::error(412, "PreconditionFailed");
        }
        if self.capacity.is_some_and(|capacity| self.used() + content.len() > capacity) {
            return Response::error(403, "QuotaExceeded");
        }
        self.objects.insert(request.key.clone(), Object { content, modified: SystemClock.now() });
        Response::ok(if request.method == "POST" { "<Result><ETag>0</ETag></Result>" } else { "" })
    }
}
