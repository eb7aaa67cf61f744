//! Who belongs to the manager's group, and who votes in it.
//!
//! More voters make each change slower, and add little. So beyond [`MAX_VOTERS`], a node joins as a *learner*: it gets the
//! log, and is a node like any other for its databases. A cluster that has more voters already keeps them.
//!
//! Raft allows one change of the voters at a time. Each takes two entries: the old and new voters jointly, then the new.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use openraft::ChangeMembers;
use syncline_base::change::capability::{Capability, Unsupported};
use syncline_base::change::member::Contact;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::needed_of;
use tokio::time::timeout;

use super::census::Introduction;
use super::directory::{ClusterSettings, SETTINGS_KEY};
use super::group::{Manager, unavailable};
use super::network::GroupChange;
use super::report::supported_capabilities;
use crate::raft::Swap;

pub(crate) const MAX_VOTERS: usize = 5;

fn not_upgraded(why: Unsupported<'_>) -> Error {
    Error::unavailable(codes::CLUSTER_NOT_UPGRADED, format!("not all nodes can do this yet: {why}"))
        .hint("upgrade every node and start it, or remove one that is gone; then repeat this")
}

pub fn unknown_node(name: &str) -> Error {
    Error::invalid(codes::MEMBER_UNKNOWN, format!("the cluster has no node {name:?}"))
        .hint("`syncline cluster status` lists them")
}

pub fn check_reachable(database: &str, level: Level, followers: usize) -> Result<()> {
    let needed = needed_of(level, followers);
    if needed <= followers {
        return Ok(());
    }
    let message = format!(
        "at {level}, {database} needs {} members, and would have {}",
        needed + 1,
        followers + 1
    );
    Err(Error::invalid(codes::TOO_FEW_MEMBERS, message)
        .hint("add a node first, or lower the level with `syncline cluster set`"))
}

impl Manager {
    /// The nodes that belong to the group without a vote. One that is about to replace a voter is not among them.
    pub fn learners(&self) -> Vec<Contact> {
        let voters = self.voters();
        let stored = self.membership();
        let nodes = stored.membership().nodes().map(|(_, contact)| contact);
        nodes.filter(|node| voters.iter().all(|voter| voter.name != node.name)).cloned().collect()
    }

    /// Voters and learners.
    pub fn nodes(&self) -> Vec<Contact> {
        [self.voters(), self.learners()].concat()
    }

    /// Asks every other node of the cluster. Fails with `CLUSTER_NOT_UPGRADED` unless each answers and has the capability.
    #[expect(dead_code, reason = "all supported releases have the same capabilities")]
    pub(crate) async fn ensure_all_support(&self, capability: Capability) -> Result<()> {
        let mut others = self.nodes();
        others.retain(|node| node.id != self.contact.id);
        let answers = join_all(others.iter().map(|it| self.introduce(&it.name, &it.url))).await;
        let mut nodes = Vec::new();
        for (Contact { name, .. }, answer) in others.iter().zip(answers) {
            let shown = answer.ok().map(|it| supported_capabilities(name, it.traits.as_ref()));
            nodes.push((name.as_str(), shown.transpose()?));
        }
        capability.check(nodes).map_err(not_upgraded)
    }

    /// Whether the register may have more than the records of configured databases.
    pub fn has_settings(&self) -> bool {
        self.directory().settings.is_some()
    }

    /// Call it before anything else is recorded, and before a node stays a learner.
    ///
    /// Without the key, nodes of this release and of 0.5.0 move no copies, and make every learner a voter.
    pub async fn ensure_settings(&self) -> Result<()> {
        if !self.has_settings() {
            // The key may be written already. If the manager is away, the steps below say so.
            let _ = self.catch_up().await;
        }
        if self.has_settings() {
            return Ok(());
        }
        match self.submit_and_learn(Swap::new(SETTINGS_KEY, 0, &ClusterSettings::default())).await {
            Err(error) if error.code() != codes::EPOCH_OVERTAKEN => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the settings as they are afterwards.
    pub async fn change_settings(
        &self,
        change: impl Fn(&mut ClusterSettings),
    ) -> Result<ClusterSettings> {
        self.ensure_settings().await?;
        let mut attempts = 0;
        loop {
            let (revision, before) = self.directory().settings.clone().unwrap_or_default();
            let mut after = before.clone();
            change(&mut after);
            if after == before {
                return Ok(after);
            }
            attempts += 1;
            match self.submit_and_learn(Swap::new(SETTINGS_KEY, revision, &after)).await {
                Err(error) if error.code() == codes::EPOCH_OVERTAKEN && attempts < 10 => {}
                submitted => return submitted.map(|_| after),
            }
        }
    }

    /// Adds the running node at `url`, in place of a former directory of that name.
    pub async fn add(&self, name: &str, url: &str) -> Result<()> {
        let Introduction { contact, voters: theirs, traits, .. } =
            self.introduce(name, url).await?;
        supported_capabilities(name, traits.as_ref())?;
        let nodes = self.nodes();
        let refusal = |why: String| {
            Error::invalid(codes::MEMBER_REFUSED, format!("{name} cannot join: {why}"))
                .hint("start it with a name of its own and an empty data directory")
        };

        // The logs of two groups cannot be merged. A node of this group shares at least one node with it.
        let is_ours = |voter: &Contact| nodes.iter().any(|node| node.id == voter.id);
        if !theirs.is_empty() && !theirs.iter().any(is_ours) {
            return Err(
                refusal("it belongs to another cluster".into()).hint(super::presence::REJOIN)
            );
        }

        // A new directory replaces the node of its name. If that node still runs, the name was given twice by mistake.
        let former = nodes.iter().find(|node| node.name == name && node.id != contact.id);
        if let Some(former) = former
            && self.is_running(former).await
        {
            return Err(refusal(format!("a voter of this name runs at {}", former.url)));
        }

        // If this fails, the node joins as one more voter.
        if self.voters().len() >= MAX_VOTERS {
            let _ = self.ensure_settings().await;
        }
        self.change(GroupChange::Add(contact)).await?;
        Ok(())
    }

    /// Whether this very directory answers at the node's address.
    async fn is_running(&self, node: &Contact) -> bool {
        let answer = self.introduce(&node.name, &node.url).await;
        answer.is_ok_and(|other| other.contact.id == node.id)
    }

    pub async fn remove(&self, name: &str) -> Result<()> {
        self.change(GroupChange::Remove(name.into())).await?;
        Ok(())
    }

    pub async fn set_voters(&self, ids: BTreeSet<u64>) -> Result<()> {
        self.ensure_settings().await?;
        self.change(GroupChange::Voters(ids)).await?;
        Ok(())
    }

    pub(super) async fn commit_voters(&self, ids: BTreeSet<u64>) -> Result<()> {
        let _one_at_a_time = self.changing_voters.lock().await;
        self.raft.change_membership(ids, true).await.map_err(unavailable)?;
        Ok(())
    }

    /// Removes any node called `name`, and adds `successor`. No two voters ever share a name.
    pub(super) async fn replace_node(&self, name: &str, successor: Option<Contact>) -> Result<()> {
        let _one_at_a_time = self.changing_voters.lock().await;
        let voters = self.voters();
        let others = voters.iter().filter(|voter| voter.name != name);
        let mut voter_ids: BTreeSet<u64> = others.map(|voter| voter.id.0).collect();
        let was_voter = voter_ids.len() < voters.len();
        let successor_id = successor.as_ref().map(|contact| contact.id.0);

        // A former learner goes first, or a crash could leave two learners with one name.
        let stored = self.membership();
        let mut former: BTreeSet<u64> = stored.membership().learner_ids().collect();
        former.retain(|id| Some(*id) != successor_id);
        former.retain(|id| stored.membership().get_node(id).is_some_and(|it| it.name == name));
        if !former.is_empty() {
            let removal = ChangeMembers::RemoveNodes(former);
            self.raft.change_membership(removal, true).await.map_err(unavailable)?;
        }

        if let Some(contact) = successor {
            assert_eq!(contact.name, name, "a node is replaced under its own name");
            let votes = was_voter || voters.len() < MAX_VOTERS || !self.has_settings();
            if votes {
                voter_ids.insert(contact.id.0);
            }
            // A deposed leader must not answer from a membership that is out of date.
            self.raft.ensure_linearizable().await.map_err(unavailable)?;
            // A new learner asks again until it has the log, and each change of the membership restarts its snapshot.
            if self.has_committed(&contact, &voter_ids) {
                return Ok(());
            }
            // Raft makes voters only of nodes that it knows. This adds a learner, or updates a node's address.
            let learner = ChangeMembers::SetNodes(BTreeMap::from([(contact.id.0, contact)]));
            self.raft.change_membership(learner, true).await.map_err(unavailable)?;
        }
        // `false`: a removed voter does not stay as a learner.
        self.raft.change_membership(voter_ids, false).await.map_err(unavailable)?;
        Ok(())
    }

    /// Whether the newest membership is committed, lists `node`, and has exactly these voters.
    fn has_committed(&self, node: &Contact, voter_ids: &BTreeSet<u64>) -> bool {
        let stored = self.membership();
        *stored.log_id() <= self.raft.metrics().borrow().last_applied
            && stored.membership().get_node(&node.id.0) == Some(node)
            && stored.membership().get_joint_config()[..] == *std::slice::from_ref(voter_ids)
    }

    /// A change of voters takes two entries. This writes the second one if its author has gone.
    pub(super) async fn finish_change_of_voters(&self) {
        // If the lock is held, the author is this node, and still at work.
        let Ok(_one_at_a_time) = self.changing_voters.try_lock() else { return };
        let stored = self.membership();
        let [old_voters, new_voters] = &stored.membership().get_joint_config()[..] else { return };
        // A voter that gave its vote to a learner stays. One that was removed or replaced does not.
        let name = |id: &u64| stored.membership().get_node(id).map(|node| &node.name);
        let is_replaced = |old| new_voters.iter().any(|new| name(new) == name(old));
        let stays = new_voters.len() >= old_voters.len().min(MAX_VOTERS)
            && self.has_settings()
            && !old_voters.difference(new_voters).any(is_replaced);
        // It fails unless this voter leads the group. Every voter tries, and tries again.
        let second_entry = self.raft.change_membership(new_voters.clone(), stays);
        let _ = timeout(self.channels.lease, second_entry).await;
    }
}
