//! A leader's steps, as in `engine::leader::{own_disk_leader, confirm, threads}`.

use std::rc::Rc;

use syncline_base::change::member::{EPOCHS_PER_TERM, MemberId, NodeView, Roster};
use syncline_base::change::{Epoch, Tag, Timestamp};
use syncline_protocol::acknowledge::confirmations::{Confirmations, Confirmed, is_confirmation};
use syncline_protocol::acknowledge::decision::{Decision, Evidence, Tally, by_own_followers};
use syncline_protocol::acknowledge::{Level, roster};
use syncline_protocol::order::succession::{Deposed, deposed_by};

use super::context::{Context, Event, Twin};
use super::network::{Body, address_of};
use super::node::SimulatedNode;
use super::replica::History;

#[derive(Default)]
pub struct Leading {
    confirmations: Confirmations,
    pub tail: Option<Rc<History>>,
    /// Synced writes whose clients wait for followers.
    pub waiting: Vec<(Rc<History>, Level)>,
}

impl SimulatedNode {
    pub fn check_before_leading(&mut self, cx: &mut Context) {
        let roster = &self.file.record.roster;
        if roster.leader.id != self.file.id && roster.serial > 0 {
            return self.step_aside(Deposed::LostCommits, cx);
        }
        self.process.call = cx.call(self.address, &self.known_nodes(), &Body::Hello);
    }

    pub fn step_as_leader(&mut self, cx: &mut Context) {
        if cx.random.percent(40) {
            self.sync(cx);
        }
        self.acknowledge(cx);
        let Some(answers) = self.process.call.finish(cx.now) else { return };
        if answers.iter().any(|other| self.depose(&self.view(), &other.view, cx)) {
            return;
        }
        if self.process.leading.is_none() {
            self.begin_next_epoch(cx);
        } else if cx.random.percent(8) {
            self.process.call = cx.call(self.address, &self.known_nodes(), &Body::Hello);
        }
    }

    fn begin_next_epoch(&mut self, cx: &mut Context) {
        let rise = if cx.is(Twin::RestartOutranksPromotion) { EPOCHS_PER_TERM + 1 } else { 1 };
        let epoch = Epoch(self.history().position.epoch.0 + rise);
        self.replica.begin_epoch(epoch, Tag(cx.random.number()));
        self.open_roster(&self.file.record.roster.clone(), cx);
    }

    pub fn open_roster(&mut self, inherited: &Roster, cx: &mut Context) {
        let me = self.view();
        let roster = roster::for_epoch(inherited, &me.contact, me.position.epoch, self.durable());
        (self.file.record.leads, self.file.record.vouched) = (true, self.durable());
        self.store_roster(Roster { is_synchronous: true, ..roster }, Event::Leads, cx);
        self.process = Default::default();
        self.process.leading = Some(Leading::default());
    }

    /// Ships a client's write. A later step syncs it.
    pub fn write(&mut self, cx: &mut Context) {
        if let Some(Leading { tail: tail @ None, .. }) = &mut self.process.leading {
            *tail = Some(Rc::new(self.replica.history.extended(Timestamp(cx.now as u64))));
            self.note(Event::Shipped, cx);
        }
    }

    fn sync(&mut self, cx: &mut Context) {
        let Some(leading) = &mut self.process.leading else { return };
        let Some(write) = leading.tail.take() else { return };
        self.replica.apply(&write, 1);
        let is_usual = cx.is_repairing || cx.random.percent(90);
        let level = if is_usual {
            Level::Followers(1)
        } else {
            cx.random.pick(&[Level::Followers(2), Level::All])
        };
        leading.waiting.push((write, level));
    }

    fn acknowledge(&mut self, cx: &mut Context) {
        let Some(Leading { confirmations, waiting, .. }) = &mut self.process.leading else {
            return;
        };
        let is_confirmed = |(write, level): &mut (Rc<History>, Level)| {
            let evidence = Evidence {
                epoch: write.position.epoch,
                wanted: Confirmed { version: write.position.version, beat: 0 },
                current: Some(Tally { confirmations, roster: &self.file.record.roster }),
                retired: None,
            };
            by_own_followers(&evidence, *level, false) == Decision::Acknowledged
        };
        if let Some((write, _)) = waiting.extract_if(.., is_confirmed).last() {
            let at = write.position;
            cx.note(self.address, Event::Acknowledged, format_args!("{}.{}", at.epoch, at.version));
            cx.checker.acknowledged(write);
        }
    }

    pub fn hear(&mut self, follower: &NodeView, cx: &mut Context) {
        if self.process.leading.is_none() {
            return;
        }
        let (me, chain) = (self.view(), self.history().chain_at(follower.position.version));
        if self.depose(&me, follower, cx) || !is_confirmation(&me, follower, chain) {
            return;
        }
        let leading = self.process.leading.as_mut().expect("it was not deposed");
        leading.confirmations.record(&me.record.roster, follower, 0);
        if let Some(mut roster) =
            roster::after_confirmation(&me.record.roster, follower, self.durable())
        {
            if cx.is(Twin::JoinerCountsAtOnce) {
                roster.followers.iter_mut().for_each(|listed| listed.counts = true);
            }
            self.store_roster(roster, Event::Listed, cx);
        }
    }

    /// Refuses to remove the last follower that counts, as the engine does without `--accept-loss`.
    pub fn remove_follower(&mut self, id: MemberId, cx: &mut Context) {
        let current = &self.file.record.roster;
        let another_counts = current.followers.iter().any(|it| it.counts && it.contact.id != id);
        if self.process.leading.is_some() && another_counts {
            self.store_roster(roster::without(current, id, self.durable()), Event::Removed, cx);
        }
    }

    fn depose(&mut self, me: &NodeView, witness: &NodeView, cx: &mut Context) -> bool {
        let Some(why) = deposed_by(me, witness) else { return false };
        self.step_aside(why, cx);
        self.process.following.source = Some(address_of(&witness.contact));
        true
    }

    fn step_aside(&mut self, why: Deposed, cx: &mut Context) {
        cx.note(self.address, Event::Deposed, format_args!("{why:?}"));
        if why == Deposed::LostCommits {
            self.become_new_member(cx);
        }
        self.step_down();
    }

    pub fn step_down(&mut self) {
        if let Some(write) = self.process.leading.take().and_then(|leading| leading.tail) {
            self.replica.apply(&write, 1);
        }
        self.file.record.leads = false;
        self.save();
    }
}
