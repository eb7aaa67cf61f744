"""Mirrors that cannot inspect the application, as under systemd or in a container."""

import os
import shutil
import subprocess

from scene import NOBODY, Skipped, require_root

OWN_PID_NAMESPACE = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]


def as_nobody(group=NOBODY):
    return ["setpriv", f"--reuid={NOBODY}", f"--regid={group}", "--clear-groups"]


def launch_mirror(scene, launcher, linger="1ms"):
    """Gives the source to the user `nobody`, and starts a mirror through the command `launcher`."""
    require_root()
    if not shutil.which(launcher[0]) or subprocess.run([*launcher, "true"], capture_output=True).returncode != 0:
        raise Skipped(f"{launcher[0]} does not work here")
    mirror = scene.unstarted_mirror(linger=linger)
    mirror.launcher = launcher
    for path in (scene.folder, *scene.folder.iterdir()):
        os.chown(path, NOBODY, NOBODY)
    return scene.start_mirror(mirror)


def mirror_without_lease(scene):
    """Runs as root does in a container: it can neither lease another user's file nor inspect the application."""
    return launch_mirror(scene, ["setpriv", "--bounding-set=-all,+chown,+dac_override,+fowner", "--inh-caps=-all"])
