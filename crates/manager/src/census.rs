//! Who counts when a cluster forms: every node that a participant has in its configuration, remembers, or was called by.
//!
//! A node without a cluster asks all nodes that it knows of, then all that those know of, and so on. This file keeps the
//! answers and decides. `formation` asks and acts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use syncline_base::change::member::Contact;
use syncline_base::quoting;

use super::report::NodeTraits;

/// Where a node looks for its cluster.
#[derive(Clone)]
pub struct Seeds {
    /// The addresses of the first voters, by name.
    pub members: BTreeMap<String, String>,
    /// A node of a running cluster.
    pub join: Option<String>,
}

/// Who a node is, and which cluster it belongs to.
#[derive(Serialize, Deserialize)]
pub struct Introduction {
    pub contact: Contact,
    /// Empty until it belongs to a cluster.
    pub voters: Vec<Contact>,
    #[serde(default)]
    pub traits: Option<NodeTraits>,
    /// None once it has a cluster.
    #[serde(default)]
    pub known: Option<KnownNodes>,
}

/// The nodes that a node without a cluster knows of. The maps have addresses by name.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownNodes {
    pub configured: BTreeMap<String, String>,
    pub callers: BTreeMap<String, String>,
    pub remembered: BTreeMap<String, String>,
    /// The nodes that an operator has declared lost.
    pub without: BTreeSet<String>,
}

/// Why a node has no cluster yet.
#[derive(Debug, Clone, PartialEq)]
pub struct Waiting {
    pub why: String,
    pub hint: String,
}

#[derive(Debug, PartialEq)]
pub(super) enum FormationStep {
    /// Another node forms the cluster, or has done so and will send its log.
    Expect,
    /// Through one of these addresses.
    Join(Vec<String>),
    Form(Vec<Contact>),
    Wait(Waiting),
}

pub(super) struct Census {
    own: Contact,
    /// What all participants know. For a name, the first address that was learned stays.
    known: KnownNodes,
    /// The addresses in `cluster.join`, which have no names until they answer.
    join: Vec<String>,
    /// By address. An error says why the node did not answer.
    answers: BTreeMap<String, Result<Introduction, String>>,
}

impl Census {
    pub fn new(own: Contact, known: KnownNodes, join: Option<String>) -> Census {
        let join =
            join.iter().flat_map(|urls| urls.split(',')).map(|url| url.trim().to_owned()).collect();
        Census { own, known, join, answers: BTreeMap::new() }
    }

    /// The other nodes' addresses by name. A configured address wins, and a remembered one is the last resort.
    pub fn others(&self) -> BTreeMap<&String, &String> {
        let KnownNodes { configured, callers, remembered, .. } = &self.known;
        let mut others = BTreeMap::new();
        others.extend(remembered.iter().chain(callers).chain(configured));
        others.remove(&self.own.name);
        others
    }

    /// The addresses to ask next. When there are none, the census is complete.
    pub fn unasked(&self) -> BTreeSet<String> {
        let urls = self.others().into_values().chain(&self.join);
        urls.filter(|url| !self.answers.contains_key(*url)).cloned().collect()
    }

    pub fn record(&mut self, url: String, answer: Result<Introduction, String>) {
        if let Ok(other) = &answer {
            let name = &other.contact.name;
            if self.join.contains(&url) {
                self.known.callers.insert(name.clone(), url.clone());
            }
            // An old address may have passed to a stranger, whose nodes do not count.
            if self.others().contains_key(name)
                && let Some(theirs) = &other.known
            {
                self.learn(theirs);
            }
        }
        self.answers.insert(url, answer);
    }

    pub fn learn(&mut self, theirs: &KnownNodes) {
        let KnownNodes { configured, callers, remembered, without } = &mut self.known;
        for (known, more) in [
            (configured, &theirs.configured),
            (callers, &theirs.callers),
            (remembered, &theirs.remembered),
        ] {
            for (name, url) in more {
                known.entry(name.clone()).or_insert_with(|| url.clone());
            }
        }
        without.extend(theirs.without.iter().cloned());
    }

    fn answer_of(&self, name: &str, url: &str) -> Result<&Introduction, String> {
        match self.answers.get(url) {
            Some(Ok(other)) if other.contact.name == name => Ok(other),
            Some(Ok(other)) => Err(format!("the node at {url} is called {}", other.contact.name)),
            Some(Err(why)) => Err(why.clone()),
            None => Err("it has not been asked yet".into()),
        }
    }

    pub fn next_step(&self) -> FormationStep {
        let KnownNodes { configured, callers, remembered, without } = &self.known;
        let mut participants = vec![self.own.clone()];
        let mut cluster_urls = Vec::new();
        let mut awaited = BTreeMap::new();
        for (name, url) in self.others() {
            match self.answer_of(name, url) {
                Ok(other) if other.voters.contains(&self.own) => return FormationStep::Expect,
                Ok(other) if other.voters.is_empty() => {
                    participants.push(Contact { url: url.clone(), ..other.contact.clone() });
                }
                Ok(_) if configured.contains_key(name) || callers.contains_key(name) => {
                    cluster_urls.push(url.clone());
                }
                _ if without.contains(name) => {}
                // This directory may be a clone, which must not join the original's cluster.
                Ok(_) => _ = awaited.insert(name.as_str(), format!("{url} still has a cluster")),
                // A silent node may have a cluster, or the latest writes.
                Err(why) => _ = awaited.insert(name.as_str(), why),
            }
        }
        let at_join = || self.join.iter().filter_map(|url| self.answers.get_key_value(url));
        for (url, answer) in at_join() {
            if answer.as_ref().is_ok_and(|other| !other.voters.is_empty())
                && !cluster_urls.contains(url)
            {
                cluster_urls.push(url.clone());
            }
        }

        // Where a cluster exists this node never forms one, even if it cannot join.
        if !cluster_urls.is_empty() {
            return FormationStep::Join(cluster_urls);
        }
        if configured.is_empty() && remembered.is_empty() {
            let failure = at_join().find_map(|(_, answer)| answer.as_ref().err().cloned());
            return FormationStep::Wait(Waiting {
                why: failure.unwrap_or_else(|| "the node in cluster.join has no cluster".into()),
                hint: "start that node, or name a running node of the cluster in cluster.join"
                    .into(),
            });
        }
        if !awaited.is_empty() {
            return FormationStep::Wait(self.waiting_for(&awaited));
        }
        // One node forms the group. All nodes must agree on which: the first of the configured members.
        participants.sort_by_key(|it| (!configured.contains_key(&it.name), it.name.clone()));
        if participants[0] == self.own {
            FormationStep::Form(participants)
        } else {
            FormationStep::Expect
        }
    }

    fn waiting_for(&self, awaited: &BTreeMap<&str, String>) -> Waiting {
        let reasons: Vec<_> =
            awaited.iter().map(|(name, why)| format!("{name} is missing ({why})")).collect();
        let hint = if self.known.remembered.is_empty() {
            "a new cluster forms when all of its members run".into()
        } else {
            let names = quoting::list(awaited.keys());
            let reset = quoting::command("syncline cluster reset --without {}", &[&names]);
            format!(
                "start every node, reset or empty. To give up lost nodes and the writes that only they have, \
                 stop one survivor, run `{reset}` there, and start it"
            )
        };
        Waiting { why: reasons.join("; "), hint }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a node, whose address is its name with `suffix`.
    fn nodes(names: &str, suffix: &str) -> BTreeMap<String, String> {
        names.chars().map(|name| (name.into(), format!("{name}{suffix}"))).collect()
    }

    fn contact(name: &str) -> Contact {
        Contact { name: name.into(), url: name.into(), ..Contact::default() }
    }

    fn answer(name: &str, known: Option<KnownNodes>) -> Result<Introduction, String> {
        let voters = if known.is_some() { Vec::new() } else { vec![contact(name)] };
        Ok(Introduction { contact: contact(name), voters, traits: None, known })
    }

    /// The census of the empty node a, after b has said that it remembers c.
    fn after_reset() -> Census {
        let known = KnownNodes { configured: nodes("ab", ""), ..KnownNodes::default() };
        let mut census = Census::new(contact("a"), known, None);
        let known = KnownNodes { remembered: nodes("abc", "-old"), ..KnownNodes::default() };
        census.record("b".into(), answer("b", Some(known)));
        census
    }

    #[test]
    fn a_remembered_address_is_used_only_until_the_node_calls() {
        let mut census = after_reset();
        assert_eq!(Vec::from_iter(census.unasked()), ["c-old"]);
        census.learn(&KnownNodes { callers: nodes("bc", "-new"), ..KnownNodes::default() });
        assert_eq!(Vec::from_iter(census.unasked()), ["c-new"]);
    }

    #[test]
    fn a_clone_does_not_join_the_cluster_that_it_remembers() {
        let mut census = after_reset();
        census.record("c-old".into(), answer("c", None));
        assert!(matches!(census.next_step(), FormationStep::Wait(_)));
        census.known.without.insert("c".into());
        assert_eq!(census.next_step(), FormationStep::Form(vec![contact("a"), contact("b")]));
    }

    #[test]
    fn a_node_that_was_given_up_counts_if_it_answers() {
        let mut census = after_reset();
        census.known.without.insert("c".into());
        census.record("c-old".into(), answer("c", Some(KnownNodes::default())));
        assert!(matches!(census.next_step(), FormationStep::Form(all) if all.len() == 3));
    }

    #[test]
    fn a_dead_node_in_the_list_does_not_keep_a_node_from_joining() {
        let mut census = Census::new(contact("d"), KnownNodes::default(), Some("a, b".into()));
        assert_eq!(Vec::from_iter(census.unasked()), ["a", "b"]);
        census.record("a".into(), Err("it is gone".into()));
        census.record("b".into(), answer("b", None));
        assert_eq!(census.next_step(), FormationStep::Join(vec!["b".into()]));
    }

    #[test]
    fn new_nodes_that_only_join_form_no_cluster() {
        let mut census = Census::new(contact("a"), KnownNodes::default(), Some("b".into()));
        census.record("b".into(), answer("b", Some(KnownNodes::default())));
        assert!(matches!(census.next_step(), FormationStep::Wait(_)));
    }
}
