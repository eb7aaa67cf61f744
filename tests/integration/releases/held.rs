//! What the previous release has held is decided during a rolling upgrade, and after it.
//!
//! Without `SYNCLINE_PREVIOUS`, this is a rolling restart.

use std::thread;

use super::deployment::{A, B, C, Deployment};
use super::rolling_upgrade::{stop, stop_unpublished};
use super::{assert_verified, listed, operate, upgrade_node};
use crate::support::ports::Ports;
use crate::support::process::{Node, execute};
use crate::support::{retry, wait_until};

/// Each held sign-up has also added 1 to the stock of item 0, so that stock counts the ones that took effect.
const COUNT: &str = "SELECT stock FROM items WHERE id = 0";

fn query(node: &Node, sql: &str) -> String {
    execute(node.listen, sql, &[]).unwrap()["rows"][0][0]["value"].as_str().unwrap().into()
}

fn held_ids(node: &Node) -> Vec<String> {
    listed("held list", node).iter().map(|entry| entry["id"].to_string()).collect()
}

/// `b` takes the names 1 to 4, and `c` loses a sign-up for each. Returns their ids.
fn hold_sign_ups(deployment: &mut Deployment) -> Vec<String> {
    deployment.write(A, "INSERT INTO items (id, stock) VALUES (0, 0)");
    deployment.wait_equal();
    // The stream is at `a`.
    stop(deployment, A);
    deployment.write(B, "INSERT INTO items (id, name) VALUES (1, 1), (2, 2), (3, 3), (4, 4)");
    for name in 1..=4 {
        let insert = format!("INSERT INTO items (id, name) VALUES (1{name}, {name}), (0, NULL)");
        deployment.write(C, &format!("{insert} ON CONFLICT (id) DO UPDATE SET stock = stock + 1"));
    }
    stop_unpublished(deployment, C);
    deployment.nodes[A].start();
    wait_until("b is confirmed", || deployment.status(B)["writers"]["unconfirmed"] == 0);
    deployment.nodes[C].start();
    deployment.wait_equal();
    held_ids(&deployment.nodes[A])
}

/// `b` and `c` both replay the entry while the stream is down.
fn replay_at_both(deployment: &mut Deployment, id: &str) {
    let before = query(&deployment.nodes[B], COUNT);
    stop(deployment, A);
    let (stream, writers) = deployment.nodes.split_first_mut().unwrap();
    let outcomes = thread::scope(|scope| {
        let commands = [&writers[0], &writers[1]].map(|node| {
            let command = scope.spawn(move || operate("held replay", node, &[id]));
            wait_until("the replay is committed", || {
                command.is_finished() || query(node, COUNT) != before
            });
            command
        });
        stream.start();
        commands.map(|command| command.join().unwrap())
    });
    // On a busy machine, even the winner may report an unknown outcome.
    assert!(outcomes.iter().any(Result::is_err), "{outcomes:?}");
}

/// Old and new writers must hold the same entries.
#[test]
#[ignore = "it restarts nodes eight times: ./test --ci"]
fn racing_replays_take_effect_once_during_a_rolling_upgrade() {
    let mut deployment = Deployment::new("writers", [(); 3].map(|()| Ports::reserve(3)));
    deployment.create();
    let ids = hold_sign_ups(&mut deployment);
    assert_eq!(ids.len(), 4);
    deployment.write(A, "DELETE FROM items WHERE id BETWEEN 1 AND 4");

    // First a new writer races an old one, then two new ones race beside an old one, and then all are new.
    for (turn, next) in [B, C, A].into_iter().enumerate() {
        deployment.assert_never_copied(next);
        upgrade_node(&mut deployment.nodes[next]);
        deployment.wait_equal();
        let mut expected = held_ids(&deployment.nodes[B]);
        expected.retain(|id| *id != ids[turn]);
        replay_at_both(&mut deployment, &ids[turn]);
        deployment.wait_equal();
        assert_eq!(query(&deployment.nodes[A], COUNT), (turn + 1).to_string());
        let counts = [A, B, C].map(|node| held_ids(&deployment.nodes[node]).len());
        assert_eq!(counts, [counts[A]; 3]);
        if next == A {
            assert_eq!(held_ids(&deployment.nodes[B]), expected, "the loser leaves no entry");
        }
    }

    // Under the old rules, the replays that lost became entries. Those must remain, which makes the command fail.
    retry("the last sign-up is replayed", || {
        let printed = operate("held replay", &deployment.nodes[C], &["--all"]);
        if held_ids(&deployment.nodes[C]).contains(&ids[3]) {
            Err(format!("{printed:?}"))
        } else {
            Ok(())
        }
    });
    assert_eq!(deployment.wait_equal().len(), 5);
    assert_eq!(query(&deployment.nodes[A], COUNT), "4");
    for node in [A, B, C] {
        deployment.assert_never_copied(node);
        assert_verified(&deployment.nodes[node]);
    }
}

/// The fixtures of many writers hold item 22, which has the same name as item 21.
pub fn assert_stored_entry_is_shown_and_replayed(deployment: &Deployment) {
    let node = &deployment.nodes[B];
    let [id] = held_ids(node).try_into().unwrap();
    let shown = operate("held show", node, &[&id]).unwrap();
    assert!(
        shown.contains("items: id = 22") && shown.contains("(id = 21) has the same name"),
        "{shown}"
    );
    let sql = operate("held show", node, &[&id, "--sql"]).unwrap();
    assert!(sql.contains("VALUES (22, 'twice', NULL, NULL, NULL);"), "{sql}");
    let refusal = operate("held replay", node, &[&id]).unwrap_err();
    assert!(refusal.contains("REPLAY_CONFLICT"), "{refusal}");

    deployment.write(B, "UPDATE items SET name = 'once' WHERE id = 21");
    deployment.wait_equal();
    let predicted = operate("held replay", node, &["--all", "--dry-run"]).unwrap();
    assert!(predicted.contains("would replay 1 of 1"), "{predicted}");
    operate("held replay", node, &[&id]).unwrap();
    deployment.wait_equal();
    for node in &deployment.nodes {
        assert_eq!(query(node, "SELECT id FROM items WHERE name = 'twice'"), "22");
        assert!(held_ids(node).is_empty());
    }
}
