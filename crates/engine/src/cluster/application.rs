//! The files of one command as databases of a cluster. They have one leader, and only that node runs the command.
//!
//! The first file has ordinary elections. Its leader then stands for the others, and no other node does.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use syncline_base::change::member::Contact;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::founding::{ApplicationFile, first_start_conflict};
use super::hosted::{Demand, Hosted};
use super::node::Cluster;
use crate::application::{Application, Launch, prepare_member};
use crate::database::Database;
use crate::options::{DatabaseOptions, Role};

/// Who is to run the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lead {
    /// This node leads all files in complete epochs, and enough members confirm it.
    Here,
    /// The first file's last complete epoch is this node's, but something else is missing.
    Unconfirmed,
    /// That node answers.
    Elsewhere(Contact),
    Nobody,
}

/// An application's files at one node of a cluster. Clones are handles to the same ones.
#[derive(Clone)]
pub struct ClusterApplication {
    pub cluster: Cluster,
    pub application: Application,
    files: Arc<[Arc<Hosted>]>,
}

impl Cluster {
    /// Opens the mirrors of one command, the main one first. Blocks on storage and on the backups.
    pub fn open_application(
        &self,
        all: Vec<DatabaseOptions>,
        launch: &Launch,
    ) -> Result<ClusterApplication> {
        self.0.manager.presence.announce_files(all.iter().map(describe_file).collect());
        let mut files: Vec<Arc<Hosted>> = Vec::new();
        for options in all {
            let opened = prepare_member(&options, launch).and_then(|hash| {
                let main = files.first().map(|main| main.database.clone());
                let file =
                    ApplicationFile { launch: launch.clone(), hash, main, declines: false.into() };
                self.0.hosted.open_as(options, Demand::default(), Some(file))
            });
            let opened = opened.inspect_err(|_| files.iter().for_each(|it| it.database.close()))?;
            files.push(opened);
        }
        let databases: Vec<Database> = files.iter().map(|it| it.database.clone()).collect();
        let application = Application::new(databases, launch.allows_inexact);
        Ok(ClusterApplication { cluster: self.clone(), application, files: files.into() })
    }
}

/// The folder may differ between machines.
fn describe_file(options: &DatabaseOptions) -> String {
    let source = &options.replication.mirror.as_ref().expect("the database has a source").source;
    format!("{} ({})", options.name, source.file_name().unwrap_or_default().display())
}

impl ClusterApplication {
    pub fn lead(&self) -> Lead {
        let manager = &self.cluster.0.manager;
        let record_of = |file: &Hosted| manager.record(file.key()).unwrap_or_default().1;
        let is_own = |file: &Hosted, leader: &Contact| {
            leader.id == file.database.shared().membership.state().file.id
        };
        let main = record_of(&self.files[0]);
        let Some(last) = main.complete else { return Lead::Nobody };
        if !is_own(&self.files[0], &last.leader) {
            let is_other = last.leader.name != manager.contact.name;
            let works = is_other && main.trying.is_none() && self.answers(&last.leader.name);
            return if works { Lead::Elsewhere(last.leader) } else { Lead::Nobody };
        }
        let leads = |file: &Arc<Hosted>| {
            let record = record_of(file);
            record.trying.is_none()
                && record.complete.is_some_and(|last| is_own(file, &last.leader))
                && file.database.role() == Role::Writer
                && !file.database.shared().membership.state().leadership.is_cut_off()
        };
        if self.files.iter().all(leads) { Lead::Here } else { Lead::Unconfirmed }
    }

    /// False if a request would wait in vain for another node's command.
    pub fn may_be_led_elsewhere(&self) -> bool {
        matches!(self.lead(), Lead::Elsewhere(_) | Lead::Nobody)
            && self.cluster.0.manager.has_majority()
    }

    /// Whether that node has answered a heartbeat within the last lease.
    pub fn answers(&self, node: &str) -> bool {
        self.cluster
            .0
            .manager
            .presence
            .nodes()
            .iter()
            .any(|it| it.contact.name == node && it.answers)
    }

    /// Why a further file should be led elsewhere. For the first file, the election sees to that.
    pub fn damage(&self) -> Option<Error> {
        self.files[1..].iter().find_map(|file| {
            let message = format!(
                "this node's copy of {} is damaged: {}",
                file.key(),
                file.database.shared().known_damage()?
            );
            Some(
                Error::corrupt(codes::SOURCE_DAMAGED, message)
                    .hint("the cluster replaces it once another node leads"),
            )
        })
    }

    /// While it declines, this node stands for no other leader, and another member takes over from it.
    pub fn decline(&self, declines: bool) {
        let main = self.files[0].application.as_ref().expect("it was opened as one");
        if main.declines.swap(declines, Ordering::Relaxed) != declines {
            self.cluster.0.hosted.has_news.notify_one();
        }
    }

    /// Why this node cannot be part of the cluster: the nodes disagree on the files, and no majority is on its side.
    pub fn conflict(&self) -> Option<Error> {
        let manager = &self.cluster.0.manager;
        let nodes = manager.presence.nodes();
        for file in self.files.iter() {
            let is_first_start =
                manager.record(file.key()).is_ok_and(|(_, it)| it.complete.is_none());
            // A node that has just started has not read the register yet.
            let has_leader =
                nodes.iter().filter_map(|it| it.copies.get(file.key())).any(|it| it.leads());
            if is_first_start
                && !has_leader
                && let Some(conflict) = first_start_conflict(file.key(), &nodes)
            {
                return Some(conflict);
            }
        }
        let lists = nodes.iter().filter(|it| it.answers).filter_map(|it| Some((it, it.files()?)));
        let (same, other): (Vec<_>, Vec<_>) =
            lists.partition(|(_, files)| Some(*files) == nodes[0].files());
        let (node, files) = other.first().filter(|_| 2 * same.len() <= nodes.len())?;
        let is_outvoted = 2 * other.len() > nodes.len() || nodes.iter().all(|it| it.answers);
        is_outvoted.then(|| {
            let own = nodes[0].files().unwrap_or_default().join(", ");
            let message = format!("this node mirrors {own}, but {} mirrors {}", node.contact.name, files.join(", "));
            Error::invalid(codes::CONFIG_CONFLICT, message)
                .hint("name the same files on all nodes, in the same order; to add a file, stop all nodes first")
        })
    }
}
