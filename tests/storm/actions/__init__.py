"""What operators do, including their mistakes. Importing a module registers its actions."""

from . import backups, behind, conflicts, data, disks, drills, failovers, mirror, nodes, tenants
from .registry import ACTIONS

__all__ = [
    "ACTIONS",
    "backups",
    "behind",
    "conflicts",
    "data",
    "disks",
    "drills",
    "failovers",
    "mirror",
    "nodes",
    "tenants",
]
