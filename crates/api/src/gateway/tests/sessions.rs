//! The life of a session, without HTTP in between, so that a test can decide when each byte arrives.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use syncline_sync::endpoint::site::SiteView;
use syncline_sync::endpoint::sqlite::{Access, SqliteEndpoint};
use syncline_sync::endpoint::wire::{
    Call, Fault, FrameReader, FrameWriter, Kind, encode_keys, encode_ranges,
};
use syncline_sync::endpoint::{Endpoint, Plan, Range};

use super::super::context::SessionContext;
use super::super::exchange::Exchange;
use super::super::pool::MAX_DEDICATED;
use super::super::session::{Owner, Session};
use super::super::worker::{Job, Workers};
use super::{over, plan_of};
use crate::Audit;
use crate::auth::grants::Grants;
use crate::auth::principal::{Identity, Principal};

const NORTH: &str = "site=north";
const SOON: Duration = Duration::from_secs(90);

struct World {
    workers: Arc<Workers>,
    database: SqliteEndpoint,
    _directory: tempfile::TempDir,
}

fn owner() -> Owner {
    Owner { principal: Principal::anyone(), generation: 7 }
}

/// A call that changes nothing.
fn tables() -> Call {
    Call::CatalogueIfChanged { known: String::new() }
}

fn encoded(call: &Call) -> Vec<u8> {
    let (mut writer, mut bytes) = (FrameWriter::default(), Vec::new());
    writer.put_json(&mut bytes, call).unwrap();
    writer.put(&mut bytes, Kind::Ranges, &encode_ranges(&[Range::ALL])).unwrap();
    writer.put(&mut bytes, Kind::Keys, &encode_keys(&[])).unwrap();
    bytes
}

impl World {
    fn new() -> World {
        let directory = tempfile::tempdir().unwrap();
        let path = super::sites::centre(directory.path());
        let mut database = SqliteEndpoint::open(&path, Access::Write).unwrap();
        let insert = "INSERT INTO t VALUES ('north', 1, randomblob(2000000)), ('north', 2, randomblob(2000000))";
        database.connection().execute_batch(insert).unwrap();
        World { workers: Arc::new(Workers::new(over(&path))), database, _directory: directory }
    }

    fn begin(&self, access: Access, site: Option<&str>) -> (String, Arc<Session>) {
        let site = site.map(|site| site.parse().unwrap());
        let context = SessionContext::new(access, site, Principal::anyone(), Audit::default());
        self.workers.sessions.begin(owner(), context).unwrap()
    }

    fn north(&self, access: Access) -> Arc<Session> {
        self.begin(access, Some(NORTH)).1
    }

    fn site_plan(&mut self) -> Plan {
        plan_of(&mut SiteView::new(&mut self.database, &NORTH.parse().unwrap()))
    }

    fn write(&mut self, value: &str) -> Call {
        Call::Apply { plan: self.site_plan(), state: vec![("entry".into(), Some(value.into()))] }
    }

    fn written(&mut self) -> String {
        let site = NORTH.parse().unwrap();
        SiteView::new(&mut self.database, &site).state("entry").unwrap().remove(0).1
    }

    fn start(&self, session: &Arc<Session>, call: &Call) -> Arc<Exchange> {
        let job = job(session, call).unwrap();
        let exchange = job.exchange.clone();
        tokio::spawn(self.workers.clone().run(job));
        exchange
    }

    async fn call(&self, session: &Arc<Session>, call: &Call) -> Result<(), &'static str> {
        let job = job(session, call)?;
        let exchange = job.exchange.clone();
        tokio::time::timeout(SOON, self.workers.clone().run(job)).await.expect("the call ends");
        let mut reader = FrameReader::default();
        reader.push(&exchange.read(0, usize::MAX).await.unwrap());
        let last = std::iter::from_fn(|| reader.take().unwrap()).last().unwrap();
        match last.kind {
            Kind::End => Ok(()),
            _ => Err(serde_json::from_slice::<Fault>(&last.payload).unwrap().into_error().code()),
        }
    }
}

fn job(session: &Arc<Session>, call: &Call) -> Result<Job, &'static str> {
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);
    let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
    let bytes = encoded(call);
    let exchange = session.exchange(number, bytes.len() as u64).map_err(|error| error.code())?;
    exchange.receive(0, &bytes).unwrap();
    Ok(Job {
        session: session.clone(),
        request: exchange.take_request().unwrap(),
        exchange,
        principal: Principal::anyone(),
        buffers: Default::default(),
    })
}

#[tokio::test]
async fn sessions_end_by_idling_and_are_nobody_elses() {
    let world = World::new();
    let sessions = &world.workers.sessions;
    let (first_name, first) = world.begin(Access::Read, None);
    let (second_name, second) = world.begin(Access::Read, None);
    let principal = Principal::new("b", Identity::Token([1; 32]), Grants::ALL);
    let stranger = Owner { principal, ..owner() };
    assert!(sessions.find(&first_name, &stranger).is_err());
    assert!(sessions.find(&second_name, &Owner { generation: 8, ..owner() }).is_err());
    sessions.end(&first_name, &stranger);
    assert_eq!(world.call(&first, &tables()).await, Ok(()));
    sessions.end(&first_name, &owner());
    assert_eq!(world.call(&first, &tables()).await, Err("SESSION_EXPIRED"));
    sessions.expire(Instant::now() + Duration::from_secs(300), 7);
    assert_eq!(world.call(&second, &tables()).await, Ok(()));
    sessions.expire(Instant::now() + Duration::from_secs(600), 7);
    assert_eq!(world.call(&second, &tables()).await, Err("SESSION_EXPIRED"));
    assert!(sessions.is_empty());
}

/// A condition that never ends keeps neither its thread nor its snapshot once its client has left.
#[tokio::test]
async fn what_nobody_waits_for_is_interrupted() {
    let mut world = World::new();
    let forever = "(WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                   SELECT count(*) FROM n) > 0";
    let plan = Plan { filter: Some(forever.into()), ..plan_of(&mut world.database) };
    let sessions = &world.workers.sessions;
    for how in ["next call", "end", "silence"] {
        let (name, session) = world.begin(Access::Read, None);
        world.start(&session, &Call::Digest { plan: plan.clone(), bits: 64 });
        tokio::time::sleep(Duration::from_millis(50)).await;
        match how {
            "next call" => world.call(&session, &tables()).await.unwrap(),
            "end" => sessions.end(&name, &owner()),
            _ => sessions.expire(Instant::now() + Duration::from_secs(120), 7),
        }
        assert!(tokio::time::timeout(SOON, session.turn.lock()).await.is_ok(), "{how}");
    }
}

#[tokio::test]
async fn a_late_write_of_a_replaced_session_never_runs() {
    let mut world = World::new();
    let [first, late, newer] = ["first", "late", "newer"].map(|value| world.write(value));
    let old = world.north(Access::Write);
    world.call(&old, &first).await.unwrap();
    let delayed = job(&old, &late).unwrap();
    world.call(&world.north(Access::Write), &newer).await.unwrap();
    world.workers.clone().run(delayed).await;
    assert_eq!(world.written(), "newer");
    assert_eq!(world.call(&old, &late).await, Err("SESSION_REPLACED"));
}

#[tokio::test]
async fn the_case_of_the_site_column_does_not_make_another_site() {
    let mut world = World::new();
    let write = world.write("value");
    let old = world.north(Access::Write);
    let (column, value) = NORTH.split_once('=').unwrap();
    let site = format!("{}={value}", column.to_uppercase());
    let newer = world.begin(Access::Write, Some(&site)).1;
    world.call(&newer, &write).await.unwrap();
    assert_eq!(world.call(&old, &write).await, Err("SESSION_REPLACED"));
}

/// `diff --site` and a refused clone begin sessions that never write.
#[tokio::test]
async fn a_site_has_few_sessions_and_its_writer_stays() {
    let mut world = World::new();
    let write = world.write("live");
    let live = world.north(Access::Write);
    world.call(&live, &write).await.unwrap();
    let mut others = Vec::new();
    for access in [Access::Read, Access::Write].repeat(10) {
        let other = world.north(access);
        world.call(&other, &tables()).await.unwrap();
        others.push(other);
    }
    world.call(&world.begin(Access::Write, Some("site=south")).1, &write).await.unwrap();
    assert_eq!(world.call(&live, &write).await, Ok(()));
    assert_eq!(others.iter().filter(|other| job(other, &tables()).is_ok()).count(), 7);
}

#[test]
fn a_delayed_copy_of_an_earlier_request_is_refused() {
    let session = World::new().north(Access::Write);
    session.exchange(1, 10).unwrap();
    session.exchange(2, 10).unwrap();
    assert_eq!(session.exchange(1, 10).err().unwrap().code(), "SESSION_BUSY");
}

/// With SQLite, all sites share one connection.
#[tokio::test]
async fn a_site_that_reads_no_response_holds_no_connection() {
    let mut world = World::new();
    let read = Call::Read { plan: world.site_plan() };
    let unread = world.start(&world.north(Access::Read), &read);
    unread.read(0, 1).await.unwrap();
    let (_, south) = world.begin(Access::Read, Some("site=south"));
    world.call(&south, &tables()).await.unwrap();
    assert!(unread.read(0, usize::MAX).await.unwrap().len() > 4_000_000);
}

#[tokio::test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn abandoned_snapshots_give_way_and_never_lock_sites_out() {
    let world = World::new();
    let mut lost = Vec::new();
    for _ in 0..MAX_DEDICATED {
        let (_, session) = world.begin(Access::Read, None);
        world.call(&session, &Call::Begin).await.unwrap();
        // A slow test must not make the session count as abandoned.
        session.state().used += SOON;
        lost.push(session);
    }
    let refused = world.workers.connect(Access::Read).await.err().unwrap();
    assert_eq!(refused.code(), "SESSIONS_FULL");
    assert_eq!(world.call(&world.north(Access::Write), &tables()).await, Ok(()));

    lost[3].state().used = Instant::now() - Duration::from_secs(10);
    let (_, new) = world.begin(Access::Read, None);
    assert_eq!(world.call(&new, &Call::Begin).await, Ok(()));
    assert_eq!(world.call(&lost[3], &tables()).await, Err("SESSION_EXPIRED"));
    assert_eq!(world.call(&lost[0], &tables()).await, Ok(()));
}
