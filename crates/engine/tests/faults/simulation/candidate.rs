//! The steps of a promotion, as in `engine::leader::promote`.

use std::rc::Rc;

use syncline_base::change::member::{
    EPOCHS_PER_TERM, NodeView, Promise, Promotion, Roster, term_of,
};
use syncline_base::change::{Epoch, Tag};
use syncline_protocol::order::promotion::{PromotionPlan, contacts, plan};

use super::context::{Context, Event, Twin};
use super::follower::Following;
use super::network::{Address, Body, address_of};
use super::node::SimulatedNode;
use super::replica::History;

/// Ticks after which catching up is given up.
const PATIENCE: usize = 25;

#[derive(Clone, Copy, Default)]
enum Stage {
    #[default]
    Asking,
    SealingLeaders,
    SealingFollowers,
    CatchingUp {
        deadline: usize,
    },
    OpeningRoster,
}

#[derive(Default)]
pub struct Candidacy {
    stage: Stage,
    accept_loss: bool,
    called: Vec<Address>,
    asked: Vec<NodeView>,
    sealed: Vec<NodeView>,
    promotion: Promotion,
    roster: Roster,
    /// For the checker only.
    acknowledged_before: Vec<Rc<History>>,
}

impl Candidacy {
    fn promise(&self) -> Promise {
        Promise { promotion: self.promotion, candidate: self.asked[0].contact.clone() }
    }

    fn add(&mut self, answer: &NodeView) {
        let was_asked = self.asked.iter().any(|known| known.contact.id == answer.contact.id);
        let is_related = answer.lineage.0.first() == self.asked[0].lineage.0.first();
        match self.stage {
            Stage::Asking if is_related && !was_asked => self.asked.push(answer.clone()),
            Stage::SealingLeaders | Stage::SealingFollowers if was_asked => {
                self.sealed.push(answer.clone())
            }
            _ => {}
        }
    }
}

impl SimulatedNode {
    pub fn promote(&mut self, accept_loss: bool, cx: &mut Context) {
        let is_busy = self.process.candidacy.is_some() || self.file.record.leads;
        if !self.is_running || is_busy || !self.has_copy() {
            return;
        }
        let mut called = self.known_nodes();
        self.process.call = cx.call(self.address, &called, &Body::Hello);
        called.push(self.address);
        let (asked, acknowledged_before) =
            (vec![self.view()], cx.checker.acknowledged_so_far(self.history()));
        self.process.candidacy = Some(Candidacy {
            accept_loss,
            called,
            asked,
            acknowledged_before,
            ..Candidacy::default()
        });
    }

    /// Each stage returns the next one, or none if the promotion has ended.
    pub fn step_as_candidate(&mut self, cx: &mut Context) {
        let Some(answers) = self.process.call.finish(cx.now) else { return };
        let Some(mut candidacy) = self.process.candidacy.take() else { return };
        answers.iter().for_each(|answer| candidacy.add(&answer.view));
        let next = match candidacy.stage {
            Stage::Asking => self.ask_or_plan(&mut candidacy, cx),
            Stage::SealingLeaders => self.seal_followers(&mut candidacy, cx),
            Stage::SealingFollowers => self.plan_again(&mut candidacy, cx),
            Stage::CatchingUp { deadline } => self.begin_term(&candidacy, deadline, cx),
            Stage::OpeningRoster => return self.open_roster(&candidacy.roster, cx),
        };
        self.process.candidacy = next.map(|stage| Candidacy { stage, ..candidacy });
    }

    fn ask_or_plan(&mut self, candidacy: &mut Candidacy, cx: &mut Context) -> Option<Stage> {
        let known = candidacy.asked.iter().flat_map(contacts).map(address_of);
        let new: Vec<_> = known.filter(|node| !candidacy.called.contains(node)).collect();
        if !new.is_empty() {
            self.process.call = cx.call(self.address, &new, &Body::Hello);
            candidacy.called.extend(new);
            return Some(Stage::Asking);
        }
        let term = self.checked_plan(&candidacy.asked, candidacy.accept_loss, cx)?.term;
        candidacy.promotion = Promotion { term, tag: Tag(cx.random.number()) };
        self.send_seals(candidacy, true, cx);
        Some(Stage::SealingLeaders)
    }

    fn checked_plan<'a>(
        &self,
        answers: &'a [NodeView],
        accept_loss: bool,
        cx: &mut Context,
    ) -> Option<PromotionPlan<'a>> {
        let mut plan = plan(answers);
        if cx.is(Twin::LongestLogWins) {
            plan.furthest = answers.iter().rev().max_by_key(|node| node.position.version)?;
        }
        let goes_on = accept_loss || plan.doubt.is_none();
        let nodes: Vec<_> = answers.iter().map(|node| address_of(&node.contact)).collect();
        let (furthest, doubt) = (&plan.furthest.contact.url, &plan.doubt);
        let event = if goes_on { Event::Planned } else { Event::Refused };
        cx.note(
            self.address,
            event,
            format_args!("with {nodes:?}, n{furthest} furthest, {doubt:?}"),
        );
        goes_on.then_some(plan)
    }

    fn send_seals(&mut self, candidacy: &Candidacy, leads: bool, cx: &mut Context) {
        let chosen = candidacy.asked[1..].iter().filter(|node| node.record.leads == leads);
        let nodes: Vec<_> = chosen.map(|node| address_of(&node.contact)).collect();
        self.process.call = cx.call(self.address, &nodes, &Body::Seal(candidacy.promise()));
    }

    fn seal_followers(&mut self, candidacy: &mut Candidacy, cx: &mut Context) -> Option<Stage> {
        if !self.seal(&candidacy.promise(), cx) {
            return self.break_off(cx);
        }
        candidacy.sealed.insert(0, self.view());
        self.send_seals(candidacy, false, cx);
        Some(Stage::SealingFollowers)
    }

    fn plan_again(&mut self, candidacy: &mut Candidacy, cx: &mut Context) -> Option<Stage> {
        let sealed = &candidacy.sealed;
        let Some(plan) = self.checked_plan(sealed, candidacy.accept_loss, cx) else {
            return self.break_off(cx);
        };
        candidacy.roster = plan.roster.clone();
        if plan.doubt.is_some() {
            let is_sealed = |id| sealed.iter().any(|node| node.contact.id == id);
            let missing = candidacy.roster.followers.extract_if(.., |it| !is_sealed(it.contact.id));
            self.file.given_up = missing.map(|listed| address_of(&listed.contact)).collect();
            cx.checker.accept_loss(candidacy.promotion.tag);
            self.note(Event::AcceptedLoss, cx);
        }
        let is_furthest = plan.furthest == &sealed[0];
        self.process.following =
            if is_furthest { Following::ended() } else { Following::forced_to(plan.furthest) };
        Some(Stage::CatchingUp { deadline: cx.now + PATIENCE })
    }

    fn begin_term(
        &mut self,
        candidacy: &Candidacy,
        deadline: usize,
        cx: &mut Context,
    ) -> Option<Stage> {
        if self.process.following.forced.is_some() {
            return if cx.now < deadline { Some(candidacy.stage) } else { self.break_off(cx) };
        }
        let Promotion { term, tag } = candidacy.promotion;
        let is_new_member = self.file.id != candidacy.asked[0].contact.id;
        if is_new_member
            || self.history().lineage.last().map(|entry| term_of(entry.epoch)) >= Some(term)
        {
            return self.break_off(cx);
        }
        self.process.following = Following::ended();
        self.replica.begin_epoch(Epoch(term * EPOCHS_PER_TERM), tag);
        self.note(Event::Promoted, cx);
        cx.checker.promoted(self.history(), &candidacy.acknowledged_before);
        Some(Stage::OpeningRoster)
    }

    fn break_off(&mut self, cx: &mut Context) -> Option<Stage> {
        self.process.following = Following::default();
        self.note(Event::BrokeOff, cx);
        None
    }
}
