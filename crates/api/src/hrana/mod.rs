//! SQL over HTTP, as the libSQL and Turso client SDKs speak it in remote mode.
//!
//! ```text
//! POST /v2/pipeline, /v3/pipeline          (below /DATABASE/ for another than the default one)
//! {"baton": null, "requests": [{"type": "execute", "stmt": {…}}, {"type": "close"}]}
//! {"results": [{"type": "ok", "response": {…}} | {"type": "error", "error": {…}}],
//!  "baton": null, "base_url": null}
//! ```
//!
//! Every request of a pipeline runs, even after one that failed. What is wrong with one request
//! stands in its result, under HTTP 200; what is wrong with the whole pipeline (or where it must go)
//! is an HTTP error. Both versions of the path speak the same here.
//!
//! [`socket`] speaks the same over a WebSocket, with many streams. [`cursor`] runs one batch whose results come as
//! [`lines`] (`POST /v3/cursor`), while it runs if it reads; [`streamed_batch`] begins such a batch for both.
//!
//! [`stateless`] runs one statement or one batch that is its own stream (`/v1/execute`, `/v1/batch`); [`statements`]
//! does so in the form before that (`POST /`).
//! [`spanning`] runs statements for several databases as one transaction.
//!
//! [`request`] is what arrives, [`program`] turns it into the engine's terms, [`operation`] runs one request,
//! [`json`] writes what leaves, [`stream`] and [`stream_table`] keep what outlives a request under a [`baton`],
//! [`pipeline`] runs it all,
//! [`forward_remaining`]
//! sends the rest of a pipeline to the writer, and [`relayed`] rewrites what comes back for a cursor.
//! [`lost`] answers for a stream that is gone.
//! [`plain_argument`] parses arguments without types, and [`surrogates`] repairs text.
//! [`base_url`] decides whether a client is told where its stream goes on.

mod base_url;
mod baton;
mod blob;
mod cursor;
mod forward_remaining;
mod json;
mod lines;
mod lost;
mod operation;
mod pipeline;
mod plain_argument;
mod program;
mod relayed;
mod request;
mod socket;
pub(super) mod spanning;
mod stateless;
mod statements;
mod stream;
mod stream_table;
mod streamed_batch;
mod surrogates;

pub(super) use base_url::own_base;
pub(super) use blob::BASE64;
pub(super) use cursor::answer as answer_cursor;
pub(super) use json::Json as JsonWriter;
pub(super) use pipeline::answer;
pub(super) use program::parse_statement;
pub(super) use socket::{answer as answer_socket, is_wanted as wants_socket, switch_to_socket};
pub(super) use stateless::answer as answer_stateless;
pub(super) use statements::answer as answer_statements;
pub(super) use stream::Streams;
