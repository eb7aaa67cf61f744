//! The operator commands `promote` and `resolve`, and how all such commands choose their database.

use std::time::{Duration, Instant};

use syncline_api::client::{Client, DatabaseStatus, NodeStatus};
use syncline_base::finding::Finding;
use syncline_base::{codes, quoting};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::needed_of;

use super::arguments::{DatabaseArgs, PromoteArgs, ResolveArgs, RestoreSide};
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print_line, printable};
use super::runtime::block_on;
use super::wait;

/// Long, because these commands recount or rebuild a whole database.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3600);

/// So long a promoted destination may take to reach its queue.
const QUEUE_WAIT: Duration = Duration::from_secs(5);

/// So long the followers may take to turn to a promoted leader.
const FOLLOWER_WAIT: Duration = Duration::from_secs(5);

/// How long a command that has succeeded waits for a status that only selects its hint.
const HINT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to the node and selects the database.
pub(crate) async fn connect(
    target: &DatabaseArgs,
) -> Result<(Client, String, NodeStatus), Failure> {
    connect_within(target, TIMEOUT).await
}

/// Like [`connect`], for a command that undoes what a client did. Without a name, a client gets the default database.
pub(crate) async fn connect_or_default(
    target: &DatabaseArgs,
) -> Result<(Client, String, NodeStatus), Failure> {
    let client = target.client(TIMEOUT)?;
    if named(&client, target).is_none()
        && let Some(default) = client.status_json().await?["default"].as_str()
    {
        let status = client.status().await?;
        return Ok((client, default.to_owned(), status));
    }
    connect(target).await
}

pub(crate) async fn connect_within(
    target: &DatabaseArgs,
    timeout: Duration,
) -> Result<(Client, String, NodeStatus), Failure> {
    let client = target.client(timeout)?;
    let mut status = client.status().await?;
    if let Some(name) = named(&client, target)
        && status.database(name).is_none()
    {
        match client.status_with(name).await {
            Ok(with_placed) => status = with_placed,
            // The error below lists the databases that the node has.
            Err(failure) if failure.code() == codes::DATABASE_UNKNOWN => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    let names: Vec<&str> = status.databases.iter().map(|db| db.name.as_str()).collect();
    let name = choose_database(&client, target, &names)?;
    Ok((client, name, status))
}

/// The database that `--database` or the URL names.
pub(crate) fn named<'a>(client: &'a Client, target: &'a DatabaseArgs) -> Option<&'a str> {
    target.database.as_deref().or(client.endpoint().database.as_deref())
}

pub(crate) fn choose_database(
    client: &Client,
    target: &DatabaseArgs,
    names: &[&str],
) -> Result<String, Failure> {
    match (named(client, target), names) {
        (Some(name), _) if names.contains(&name) => Ok(name.to_owned()),
        (Some(name), _) => Err(no_such(name, names)),
        (None, [only]) => Ok(only.to_string()),
        (None, _) => Err(which(names)),
    }
}

pub(crate) fn no_such(name: &str, names: &[&str]) -> Failure {
    let message = format!("the node has no database {name:?}");
    let hint = match names {
        [] => "`syncline database list` shows the databases".to_owned(),
        _ => format!("it has {}; `syncline database list` shows all", names.join(", ")),
    };
    Failure::new(Exit::Usage, codes::DATABASE_UNKNOWN, &message, &hint)
}

fn which(names: &[&str]) -> Failure {
    if names.is_empty() {
        let message = "the node's configuration has no database";
        let hint = "add --database with a name from `syncline database list`";
        return Failure::new(Exit::Usage, codes::DATABASE_MISSING, message, hint);
    }
    let hint = format!("add --database with one of: {}", names.join(", "));
    Failure::new(Exit::Usage, codes::DATABASE_MISSING, "the node has several databases", &hint)
}

/// Makes a reader the writer, or a follower the leader.
pub(crate) async fn promote(arguments: &PromoteArgs) -> Outcome {
    let (client, database, status) = connect(&arguments.target).await?;
    if let Some(to) = arguments.to.as_ref().filter(|to| **to != status.node) {
        return Err(other_node(&status.node, to));
    }
    if let Some(before) = status.database(&database).filter(|db| db.replication.is_some()) {
        promote_follower(&client, &status.node, before, arguments.accept_loss).await?;
        let can_write = check_followers(&client, &database).await?;
        if before.replication.as_ref().is_some_and(|it| it.ship == "queue") {
            return check_queue(&client, &database).await;
        }
        if can_write {
            note(
                "  hint: the role survives restarts, and the old leader follows by itself; no configuration needs a change",
            );
        }
        return Ok(Exit::Yes);
    }
    let (position, caveats) = client.promote_with_caveats(&database, arguments.accept_loss).await?;
    print_line(format_args!("{} is the writer of {database} at {position}", status.node))?;
    for caveat in &caveats {
        print_line(printable(&may_be_lost(caveat)))?;
    }
    note(
        "  hint: this role lasts until the node restarts. To keep it, set role = \"writer\" in this \
         node's configuration, and \"reader\" in the old writer's",
    );
    Ok(Exit::Yes)
}

fn may_be_lost(caveat: &str) -> String {
    format!("acknowledged writes may be lost: {caveat}")
}

async fn promote_follower(
    client: &Client,
    node: &str,
    before: &DatabaseStatus,
    accept_loss: bool,
) -> Result<(), Failure> {
    let database = before.name.as_str();
    let promoting =
        wait::accepting_loss(accept_loss, |accept| client.promote_with_caveats(database, accept));
    let progress = async || {
        let status = client.status().await.ok()?;
        let unread = status.database(database)?.queue.as_ref()?.unread;
        (unread > 0).then(|| format!("reading the queue to its end: {unread} records left"))
    };
    let ((position, caveats), doubt) = wait::with_progress(false, promoting, progress).await?;
    print_line(format_args!("{node} is the leader of {database} at {position}"))?;
    let caveats = caveats.iter().map(|it| may_be_lost(it));
    let losses: Vec<String> = doubt.into_iter().chain(caveats).collect();
    for loss in &losses {
        print_line(printable(loss))?;
    }
    // Repeating a promotion must not take back what the first one has said.
    if before.replication.as_ref().is_some_and(|it| it.role == "leader") {
        print_line("it was the leader already")?;
    } else if losses.is_empty() {
        print_line("it has every write that a listed follower confirmed")?;
    }
    // Only a leader reports its mirror, so the status from before the promotion cannot choose the hint.
    let status =
        tokio::time::timeout(HINT_TIMEOUT, client.status()).await.ok().and_then(Result::ok);
    if status.is_some_and(|it| it.database(database).is_some_and(|db| db.mirror.is_some())) {
        note(
            "  hint: check `syncline status`: the mirror stops if its file needs a decision. `syncline diff` with the old mirror's file shows what was lost",
        );
    } else if !losses.is_empty() {
        note(
            "  hint: if a node returns with writes that the new leader lacks, `syncline held list` on \
             that node shows them",
        );
    }
    Ok(())
}

/// Says what writes need, if too few followers turn to the new leader. Returns whether writes are known to succeed.
async fn check_followers(client: &Client, database: &str) -> Result<bool, Failure> {
    let began = Instant::now();
    loop {
        let status = tokio::time::timeout(HINT_TIMEOUT, client.status()).await;
        let status = status.ok().and_then(Result::ok);
        let Some(leader) = status.as_ref().and_then(|it| it.database(database)) else {
            note(
                "  hint: the node has not said whether it has the followers that a write needs; check `syncline status`",
            );
            return Ok(false);
        };
        let finding = leader.health.findings.iter().find(|it| it.code == Finding::NO_QUORUM);
        let (Some(finding), Some(replication)) = (finding, &leader.replication) else {
            return Ok(true);
        };
        let listed = replication.followers.len();
        let confirming = replication.followers.iter().filter(|it| it.confirmed.is_some()).count();
        let has_too_few = leader.acknowledge.parse().is_ok_and(|it| needed_of(it, listed) > listed);
        let is_final = has_too_few && confirming == listed;
        if !is_final && began.elapsed() < FOLLOWER_WAIT {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        }

        let (level, risk) = match confirming {
            0 => (Level::Disk, "new writes are then on this node's disk alone"),
            count => (Level::Followers(count as u32), "new writes are then on fewer disks"),
        };
        let lower = quoting::command(
            "syncline cluster set URL --database {} --acknowledge {}",
            &[&database, &level],
        );
        print_line(format_args!("no write succeeds yet: {}", printable(&finding.what)))?;
        note(format_args!(
            "  hint: start the old leader, which follows by itself, or another follower. To write without them, run `{lower}` \
             with this node's admin address; {risk}"
        ));
        return Ok(false);
    }
}

/// The other destinations get a promoted one's commits only through the queue, which may have died with the leader.
async fn check_queue(client: &Client, database: &str) -> Outcome {
    let began = Instant::now();
    let problem = loop {
        let status = client.status().await?;
        let queue = status.database(database).and_then(|db| db.queue.clone()).unwrap_or_default();
        if queue.unpublished.is_some() && queue.problem.is_none() {
            print_line(format_args!("it publishes to the queue {}", printable(&queue.url)))?;
            note(
                "  hint: the role survives restarts. The other destinations and the old leader follow by themselves. If they have other tokens than this node, add its address to their trusted_nodes",
            );
            return Ok(Exit::Yes);
        }
        if began.elapsed() >= QUEUE_WAIT {
            break format!(
                "the queue {} does not take its commits, so no other destination gets them",
                queue.url
            );
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    print_line(printable(&problem))?;
    note(
        "  hint: if the queue was lost with the leader, write this node's address into `queue` on every node, and into \
         `follow` on the others. Then restart them; this one stays the leader",
    );
    Ok(Exit::Yes)
}

/// A node can only take the epoch for itself.
fn other_node(asked: &str, to: &str) -> Failure {
    let message = format!("this is node {asked:?}, which cannot make {to:?} the writer");
    Failure::new(
        Exit::Usage,
        codes::NODE_OTHER,
        &message,
        "give the admin address of the node to promote",
    )
}

/// Decides a restore, or a conflict with the history of another node.
pub(crate) fn resolve(arguments: &ResolveArgs) -> Outcome {
    let (keep, next) = match arguments.keep {
        RestoreSide::Node => ("node", "writing"),
        RestoreSide::Backing => ("backing", "writing"),
        RestoreSide::Peer => ("peer", "following"),
        RestoreSide::Source => ("source", "mirroring"),
    };
    block_on(async {
        let (client, database, _) = connect(&arguments.target).await?;
        let position = client.resolve(&database, keep).await?;
        print_line(format_args!(
            "{database}: kept the {keep}'s side; {next} continues from {position}"
        ))?;
        Ok(Exit::Yes)
    })
}
