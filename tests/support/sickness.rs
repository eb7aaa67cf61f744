//! Faults of a node that stays alive, and what the node says about itself meanwhile.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::process::{Node, request};
use super::trio::http;
use super::{SHIM, retry};

/// Each lasts while a file exists that the node's shim looks for.
#[derive(Debug, Clone, Copy)]
pub enum Sickness {
    SyncsHang,
    SyncsAndWritesHang,
    ClockSetBack,
}

impl Sickness {
    fn file(self, node: &Node) -> String {
        format!("{}.{self:?}", node.folder().display())
    }

    /// It has no effect without the shim.
    pub fn environment(node: &Node) -> Vec<(&'static str, String)> {
        vec![
            ("SHIM_STALL_FILE", Sickness::SyncsHang.file(node)),
            ("SHIM_HANG_FILE", Sickness::SyncsAndWritesHang.file(node)),
            ("SHIM_CLOCK_FILE", Sickness::ClockSetBack.file(node)),
            ("SHIM_CLOCK_S", "-3600".into()),
        ]
    }

    pub fn begin(self, node: &Node) {
        fs::write(self.file(node), "").unwrap();
    }

    pub fn end(self, node: &Node) {
        fs::remove_file(self.file(node)).unwrap();
    }
}

/// A small file system over a folder, which keeps a node's configuration. Only root can have one.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    pub fn mount(folder: &Path) -> Option<SmallDisk> {
        let configuration = fs::read(folder.join("syncline.toml")).ok();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=24m,mode=700", "tmpfs"])
            .arg(folder)
            .output();
        let disk =
            mounted.ok().filter(|it| it.status.success()).map(|_| SmallDisk(folder.into()))?;
        if let Some(configuration) = configuration {
            fs::write(folder.join("syncline.toml"), configuration).unwrap();
        }
        Some(disk)
    }

    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Takes all the space that is free now.
    pub fn fill(&self) {
        let filler = fs::File::options().create(true).append(true).open(self.0.join("filler"));
        filler.unwrap().write_all(&vec![1; 24 << 20]).unwrap_err();
    }

    /// Fills the disk until `node` reports that it is low. The node answers the first attempt by shrinking its WAL, which
    /// can give it room again.
    #[track_caller]
    pub fn fill_under(&self, node: &Node) {
        retry("disk-low", || {
            self.fill();
            // The node measures its disk once a second.
            thread::sleep(Duration::from_millis(1500));
            expect_finding(node, "disk-low")
        });
    }

    pub fn free(&self) {
        fs::remove_file(self.0.join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

pub fn start_with_shim(node: &mut Node) {
    let mut environment = Sickness::environment(node);
    environment.push(("LD_PRELOAD", SHIM.clone()));
    node.start_with(&environment);
    node.wait_ready();
}

/// The verdict on the first database.
pub fn health(node: &Node) -> Json {
    http(node.admin, "GET /v1/status", "", &Json::Null).1["databases"][0]["health"].take()
}

fn expect_finding(node: &Node, code: &str) -> Result<(), String> {
    let health = health(node);
    let mut findings = health["findings"].as_array().into_iter().flatten();
    if findings.any(|finding| finding["code"] == code) { Ok(()) } else { Err(health.to_string()) }
}

#[track_caller]
pub fn wait_finding(node: &Node, code: &str) {
    retry(code, || expect_finding(node, code));
}

pub fn is_ready(node: &Node, query: &str) -> bool {
    request(node.listen, "GET", &format!("/ready{query}"), "").unwrap().0 == 200
}

/// Runs one statement once. The error is its code.
pub fn attempt(node: &Node, sql: &str, headers: &str) -> Result<Json, String> {
    match http(node.listen, "POST /v1/execute", headers, &json!({"stmt": {"sql": sql}})) {
        (200, mut answer) => Ok(answer["result"]["rows"].take()),
        (_, refusal) => Err(refusal["code"].as_str().unwrap_or("no answer").into()),
    }
}

/// Asserts that `findings` has one with this code and subject, in the shape that all sources share. Returns it.
#[track_caller]
pub fn assert_finding<'a>(findings: &'a Json, code: &str, subject: &str) -> &'a Json {
    let mut all = findings.as_array().into_iter().flatten();
    let found = all.find(|it| it["code"] == code && it["subject"] == subject);
    let found = found.unwrap_or_else(|| panic!("no {code} about {subject:?} in {findings}"));
    let mut fields = Vec::from_iter(found.as_object().unwrap().keys());
    fields.sort();
    assert_eq!(fields, ["code", "databases", "grade", "hint", "more", "node", "subject", "what"]);
    found
}
