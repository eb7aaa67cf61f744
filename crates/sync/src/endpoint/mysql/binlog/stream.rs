//! Asks a server for its log, and receives the events.
//!
//! The connection does not register as a replica and acknowledges nothing, so no commit ever waits for it.

use std::time::Duration;

use syncline_base::error::{Error, Result};
use syncline_base::net::rate::RateLimit;

use super::super::catalogue::field;
use super::super::failure::{code, failed, not_reached, unreachable_at};
use super::super::session::MysqlSession;
use super::super::settings::END_TRANSACTION;
use super::event::{Decoder, EventSink, LogPlace};
use super::gtid::GtidSet;
use super::input::Input;
use super::login::log_in;
use super::packets::{OK, Packets, unexpected};

const COM_QUERY: u8 = 0x03;
const COM_BINLOG_DUMP: u8 = 0x12;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;
const THROUGH_GTID: u16 = 4;
const ERROR_READING_LOG: u16 = 1236;

/// Heartbeats come every 200 ms. The server cannot purge the file that it is sending, so it drops a reader that has
/// been stuck for ten minutes. Under `skip_replication`, MariaDB would leave out the events of sessions that have it.
const SETTINGS: &str = "SET @master_binlog_checksum = 'CRC32', @source_binlog_checksum = 'CRC32', \
    @master_heartbeat_period = 200000000, @source_heartbeat_period = 200000000, \
    @mariadb_slave_capability = 4, net_write_timeout = 600 /*M! , skip_replication = OFF */";
const IDENTITY: &str = "SELECT HEX(CONCAT_WS(' ', @@server_id, @@hostname, @@port, @@datadir))";

/// Where a stream begins.
pub(crate) enum StreamStart {
    /// An empty name means the oldest file.
    At { file: String, offset: u32 },
    /// MySQL sends every transaction that is not in this set.
    After(GtidSet),
}

pub(crate) struct LogStream {
    packets: Packets,
    decoder: Decoder,
    rate: RateLimit,
}

impl LogStream {
    /// Opens another connection to the session's server.
    pub(in crate::endpoint::mysql) fn open(
        session: &mut MysqlSession,
        start: &StreamStart,
    ) -> Result<LogStream> {
        let address = session.place().to_string();
        let mut packets = log_in(session.place()).map_err(|error| not_reached(&address, error))?;
        for statement in [END_TRANSACTION, session.settings(), SETTINGS] {
            execute(&mut packets, statement).map_err(failed)?;
        }
        let identity = identify(&mut packets).map_err(failed)?;
        if !session.show(IDENTITY)?.iter().any(|row| field(row, 0).as_bytes() == identity) {
            return Err(unreachable_at(&address, "two connections reached different servers")
                .hint("connect to the primary itself instead of a load balancer"));
        }
        request(&mut packets, start).map_err(failed)?;
        let mut stream =
            LogStream { packets, decoder: Decoder::default(), rate: session.rate.clone() };
        // The first packet names the file, or refuses the request.
        stream.read(&mut |_| {})?;
        Ok(stream)
    }

    /// The end of the last event.
    pub fn place(&self) -> LogPlace {
        self.decoder.place
    }

    /// Waits at most `limit` for the beginning of a packet.
    pub fn is_readable(&mut self, limit: Duration) -> Result<bool> {
        self.packets.is_readable(limit).map_err(|error| failed(error.into()))
    }

    /// Reads one packet.
    pub fn read(&mut self, sink: &mut EventSink<'_>) -> Result<()> {
        if self.packets.begin().map_err(failed)? != OK {
            return Err(failed(
                std::io::Error::other("the server ended the binary log's stream").into(),
            ));
        }
        let size = self.decoder.decode(&mut self.packets, sink);
        self.rate.pace(size);
        self.packets.skip_rest().map_err(|error| failed(error.into()))
    }
}

/// Whether the server cannot send the requested part of its log: it is purged, damaged, or never existed.
pub(crate) fn is_unreadable(error: &Error) -> bool {
    code(error) == Some(ERROR_READING_LOG)
}

fn execute(packets: &mut Packets, statement: &str) -> mysql_async::Result<()> {
    packets.command(&[&[COM_QUERY], statement.as_bytes()])?;
    packets.receive().map(drop)
}

fn identify(packets: &mut Packets) -> mysql_async::Result<Vec<u8>> {
    packets.command(&[&[COM_QUERY], IDENTITY.as_bytes()])?;
    // The number of columns, the column and a delimiter precede the row, and another delimiter follows.
    for _ in 0..3 {
        packets.receive()?;
    }
    let row = packets.receive()?;
    packets.receive()?;
    Ok(Input(&row).packed_bytes().ok_or_else(unexpected)?.to_vec())
}

fn request(packets: &mut Packets, start: &StreamStart) -> mysql_async::Result<()> {
    // The server disconnects a replica with the same id. People choose small ones.
    let server_id = (getrandom::u32().expect("the system has randomness") | 1 << 31).to_le_bytes();
    match start {
        StreamStart::At { file, offset } => {
            let flags = [0; 2];
            packets.command(&[
                &[COM_BINLOG_DUMP],
                &offset.to_le_bytes(),
                &flags,
                &server_id,
                file.as_bytes(),
            ])?;
        }
        StreamStart::After(known) => {
            let known = known.encode();
            packets.command(&[
                &[COM_BINLOG_DUMP_GTID],
                &THROUGH_GTID.to_le_bytes(),
                &server_id,
                &[0; 4], // no file name
                &LogPlace::FIRST_OFFSET.to_le_bytes(),
                &(known.len() as u32).to_le_bytes(),
                &known,
            ])?;
        }
    }
    Ok(())
}
