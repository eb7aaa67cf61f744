//! Operators and resolvers decide about held transactions, alone and in races.
//!
//! The tables are read before and after each decision. They must differ by the transactions that the command reported
//! as replayed or resolved, and the list must lose exactly the entries that the command reported as decided.

use std::collections::BTreeSet;
use std::thread;

use syncline_engine::Confirmation;

use super::actions::Action::{self, *};
use super::actions::USERS;
use super::operator::{Command, Operator, Report};
use super::oracle::{Effect, Tables};
use super::{Application, Client};
use crate::support::writers::{A, B, C};
use crate::support::{Random, sized, wait_until};
use Move::*;

/// What somebody does at a writer. A number is the id of a held entry.
#[derive(Debug, Clone, Copy)]
enum Move {
    Replay(i64),
    ReplayAll,
    Resolve(i64),
    Discard(i64),
    DiscardWithDependents(i64),
    Write(Action),
}

/// A decision that is ready to be sent.
struct Decision {
    command: Command,
    /// What the statements of a resolution did in a rehearsal.
    resolution: Option<Effect>,
    /// The held entries at that time, each with its place in `Application::acknowledged`.
    entries: Vec<(i64, usize)>,
}

impl Decision {
    fn place_of(&self, id: i64) -> usize {
        self.entries.iter().find(|(held, _)| *held == id).expect("the entry was held").1
    }
}

impl Application {
    /// The held entries according to the clients' receipts, oldest first.
    fn entries(&self) -> Vec<(i64, usize)> {
        let mut entries = Vec::new();
        for (place, it) in self.acknowledged.iter().enumerate() {
            if let Some(Confirmation::Held(id)) =
                self.writers[it.writer].confirmation(it.receipt).unwrap()
            {
                entries.push((id, place));
            }
        }
        entries
    }

    #[track_caller]
    fn held_ids<const N: usize>(&self) -> [i64; N] {
        self.entries().iter().map(|(id, _)| *id).collect::<Vec<_>>().try_into().unwrap()
    }

    fn prepare_decision(
        &mut self,
        writer: usize,
        chosen: Move,
        entries: &[(i64, usize)],
    ) -> Decision {
        let mut resolution = None;
        let command = match chosen {
            Replay(id) => Command::Replay(id),
            ReplayAll => Command::ReplayAll,
            Resolve(id) => {
                let (_, place) = entries.iter().find(|(held, _)| *held == id).unwrap();
                let (sql, effect) =
                    self.rehearse_resolver(writer, self.acknowledged[*place].action);
                resolution = Some(effect);
                Command::Resolve(id, sql)
            }
            Discard(id) => Command::Discard(id),
            DiscardWithDependents(id) => Command::DiscardWithDependents(id),
            Write(action) => panic!("{action:?} is not a decision"),
        };
        Decision { command, resolution, entries: entries.to_vec() }
    }

    /// The resolver repeats the action on the current rows if that is possible, and always counts a hit. Hits never
    /// conflict, so only the entry itself keeps two resolvers from counting twice.
    fn rehearse_resolver(&mut self, writer: usize, action: Action) -> (String, Effect) {
        self.begun += 1;
        let mut client = Client(self.writers[writer].session());
        client.query("BEGIN IMMEDIATE");
        let before = Tables::read(|sql| client.query(sql));
        let statements = [action, Hit("pages", "resolved")]
            .map(|action| action.statements(&before, self.begun).unwrap_or_default())
            .concat();
        for sql in &statements {
            client.query(sql);
        }
        let effect = Effect::between(&before, &Tables::read(|sql| client.query(sql)));
        client.query("ROLLBACK");
        (statements.join(";\n"), effect)
    }

    fn expected_replay(&self, decision: &Decision, id: i64) -> Effect {
        let place = decision.place_of(id);
        let held = &self.acknowledged[place];
        let (mut own, mut confirmed) = (Vec::new(), Vec::new());
        for (later, it) in self.acknowledged.iter().enumerate().skip(place + 1) {
            if it.writer == held.writer {
                own.push(&it.effect);
            }
            if !it.is_decided && decision.entries.iter().all(|entry| entry.1 != later) {
                confirmed.push(&it.effect);
            }
        }
        held.effect.without_superseded(&own, &confirmed)
    }

    /// Compares what a decision did with its report. `rival` is what another writer did at the same time.
    fn account(&mut self, decision: &Decision, report: &Report, observed: Effect, rival: &Effect) {
        for id in report.decided() {
            let transaction = &mut self.acknowledged[decision.place_of(id)];
            assert!(!transaction.is_decided, "two commands claim to have decided {id}");
            transaction.is_decided = true;
        }
        let replayed: Vec<_> =
            report.replayed.iter().map(|id| self.expected_replay(decision, *id)).collect();
        let resolved = decision.resolution.iter().filter(|_| !report.resolved.is_empty());
        let faults = observed.deviations(
            &replayed.iter().chain(resolved).collect::<Vec<_>>(),
            rival,
            report.has_warning,
        );
        assert!(faults.is_empty(), "{faults:#?}\n{:?}: {report:?}", decision.command);
        self.decisions.push(observed);
    }

    /// Makes a move at a connected writer. Returns the entries that the move has decided.
    fn make_move(&mut self, writer: usize, chosen: Move, entries: &[(i64, usize)]) -> Vec<i64> {
        if let Write(action) = chosen {
            self.run(writer, action);
            self.writers.wait_confirmed(writer);
            return Vec::new();
        }
        let operator = Operator::at(&self.writers[writer]);
        let decision = self.prepare_decision(writer, chosen, entries);
        let before = self.tables(writer);
        let prediction = matches!(chosen, ReplayAll).then(|| operator.run(&Command::DryRun));
        let report = operator.run(&decision.command);
        if let Some(prediction) = prediction {
            assert_eq!(prediction.replayed, report.replayed, "the dry run predicts the replay");
        }
        let observed = Effect::between(&before, &self.tables(writer));
        self.account(&decision, &report, observed, &Effect::default());
        report.decided()
    }

    fn decide(&mut self, writer: usize, chosen: Move) -> Vec<i64> {
        let decided = self.make_move(writer, chosen, &self.entries());
        self.check_entries();
        decided
    }

    /// The late writer decides while it is cut off, so its decision follows the other move in the stream. Returns the
    /// entries that each of the two has decided.
    fn race(&mut self, first: (usize, Move), late: (usize, Move)) -> [Vec<i64>; 2] {
        self.writers.wait_equal();
        let entries = self.entries();
        let operator = Operator::at(&self.writers[late.0]);
        let decision = self.prepare_decision(late.0, late.1, &entries);
        let before = self.tables(first.0);
        self.cut_off(&[late.0]);
        let (decided, between, report) = thread::scope(|scope| {
            let command = scope.spawn(|| operator.run(&decision.command));
            wait_until("the late decision is committed or refused", || {
                command.is_finished() || self.writers.status(late.0).unconfirmed > 0
            });
            let decided = self.make_move(first.0, first.1, &entries);
            let between = self.tables(first.0);
            self.cut_off(&[]);
            (decided, between, command.join().unwrap())
        });
        self.writers.wait_merged();
        let observed = Effect::between(&between, &self.tables(first.0));
        self.account(&decision, &report, observed, &Effect::between(&before, &between));
        self.check_entries();
        [decided, report.decided()]
    }

    /// Asks the oracle. A decision that has lost must not leave an entry of its own.
    fn check_entries(&self) {
        self.check();
        let listed: BTreeSet<_> =
            self.writers[A].held_list().unwrap().iter().map(|it| it.id).collect();
        assert_eq!(listed, self.entries().iter().map(|(id, _)| *id).collect());
    }

    /// Writes at all writers, which then reach the stream one after the other, so that a seed repeats the verdicts.
    fn write_during_a_cut(&mut self, random: &mut Random) {
        self.cut_off(&[B, C]);
        for name in USERS {
            for writer in [A, random.pick(&[B, C])] {
                self.run(writer, SignUp(name));
            }
        }
        for _ in 0..30 {
            self.run(random.pick(&[A, B, B, C, C]), Action::random_write(random));
        }
        self.writers.wait_confirmed(A);
        self.cut_off(&[C]);
        self.writers.wait_confirmed(B);
        self.check_entries();
        for (id, place) in self.entries() {
            let it = &self.acknowledged[place];
            eprintln!("{id} is {:?}:{}", it.action, it.effect);
        }
    }

    /// Most entries can be replayed only after somebody has removed the obstacle.
    fn make_room(&mut self, random: &mut Random) {
        for name in USERS {
            self.run(
                A,
                random.pick(&[
                    Leave(name),
                    Leave(name),
                    Leave(name),
                    HandOver(name),
                    Edit(name, 0),
                ]),
            );
        }
        self.check();
    }

    /// A single replay may revive a row or delete a changed one, after a warning. That would break the application's
    /// invariants, so its operator leaves such actions to `--all`.
    fn may_replay_alone(&self, action: Action) -> bool {
        match action {
            SignUp(_) | Order(..) | Open(_) | Once(_) => true,
            Edit(name, _) | EditByReplace(name, _) => self.tables(A).row("users", name).is_some(),
            _ => false,
        }
    }

    fn random_decision(&self, (id, place): (i64, usize), random: &mut Random) -> Move {
        match random.below(10) {
            0..4 if self.may_replay_alone(self.acknowledged[place].action) => Replay(id),
            0..5 => ReplayAll,
            5..8 => Resolve(id),
            8 => Discard(id),
            _ => DiscardWithDependents(id),
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn random_decisions_do_what_they_report() {
    let mut random = Random::fresh();
    let mut application = Application::start();
    application.prepare(&[SignUp("ann"), Order("ann", "tags", "x", None)]);
    for _ in 0..sized(2, 6, 60) {
        application.write_during_a_cut(&mut random);
        application.make_room(&mut random);
        for _ in 0..6 {
            let entries = application.entries();
            if entries.is_empty() {
                break;
            }
            let entry = random.pick(&entries);
            let writer = random.below(3);
            let chosen = application.random_decision(entry, &mut random);
            let rival = match random.below(6) {
                0..2 => application.random_decision(entry, &mut random),
                2 => Write(Action::random_write(&mut random)),
                _ => {
                    application.decide(writer, chosen);
                    continue;
                }
            };
            application.race(((writer + 1) % 3, rival), (writer, chosen));
        }
        application.decide(random.below(3), ReplayAll);
        application.make_room(&mut random);
    }
    application.writers.wait_equal();
    assert!(application.acknowledged.iter().any(|it| it.is_decided));
}

/// Two people take one name, and the second one sets a password and orders. Returns the second person's entries.
fn sign_up_twice(application: &mut Application, name: &'static str) -> [i64; 3] {
    let second = [SignUp(name), Edit(name, 0), Order(name, "tags", "x", None)];
    application.collide((B, &[SignUp(name)]), (C, &second));
    application.held_ids()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replay_reaches_only_the_row_that_its_writer_saw() {
    let mut application = Application::start();
    for (name, close) in [("ann", Discard as fn(i64) -> Move), ("bob", Resolve)] {
        let [sign_up, edit, order] = sign_up_twice(&mut application, name);
        let replay_blindly = |application: &mut Application| {
            for chosen in [Replay(edit), Replay(order), ReplayAll] {
                assert!(application.decide(A, chosen).is_empty(), "{chosen:?}");
            }
        };
        replay_blindly(&mut application);
        assert_eq!(application.decide(B, close(sign_up)), [sign_up]);
        replay_blindly(&mut application);
        for id in [order, edit] {
            assert_eq!(application.decide(C, Discard(id)), [id]);
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_bulk_replay_that_loses_a_race_leaves_its_entries_to_the_next_one() {
    let mut application = Application::start();
    let entries = sign_up_twice(&mut application, "ann");
    application.prepare(&[Leave("ann")]);
    let decided = application.race((A, Write(SignUp("ann"))), (B, ReplayAll));
    assert!(decided.concat().is_empty());

    application.prepare(&[Leave("ann")]);
    assert_eq!(application.race((A, ReplayAll), (B, ReplayAll)), [entries.to_vec(), vec![]]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn of_two_racing_decisions_only_the_first_takes_effect() {
    let mut application = Application::start();
    let [sign_up, edit, order] = sign_up_twice(&mut application, "ann");
    application.prepare(&[Leave("ann")]);
    for (id, first, late) in [
        (sign_up, Discard(sign_up), ReplayAll),
        (edit, Resolve(edit), Resolve(edit)),
        (order, Resolve(order), Discard(order)),
    ] {
        assert_eq!(application.race((A, first), (B, late)), [vec![id], vec![]]);
    }
}

#[test]
fn a_replay_leaves_out_a_value_that_its_own_writer_has_replaced() {
    let mut application = Application::start();
    application.prepare(&[SignUp("ann")]);
    let late = [Invite("ann", "bob"), Invite("ann", "cyd"), Edit("ann", 0)];
    application.collide((B, &[SignUp("bob"), SignUp("cyd")]), (C, &late));
    let [first, second] = application.held_ids();
    application.prepare(&[Leave("bob"), Leave("cyd")]);
    assert_eq!(application.decide(B, Replay(first)), [first]);
    assert_eq!(application.decide(C, ReplayAll), [second]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn only_a_single_replay_overwrites_a_newer_value_and_it_warns() {
    let mut application = Application::start();
    let [sign_up, edit, order] = sign_up_twice(&mut application, "ann");
    application.prepare(&[Leave("ann")]);
    assert_eq!(application.decide(B, Replay(sign_up)), [sign_up]);
    application.prepare(&[Edit("ann", 0)]);
    assert_eq!(application.decide(C, ReplayAll), [order]);
    assert_eq!(application.decide(A, Replay(edit)), [edit]);
}
