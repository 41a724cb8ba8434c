"""Makes the wheel for Linux, if PALISADE_WHEEL_PREFIX names a folder with the binaries.

`deploy/release/release.sh` prepares that folder. Without the variable, the wheel is pure Python.
"""

import os
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BinariesHook(BuildHookInterface):
    def initialize(self, _version: str, build_data: dict[str, Any]) -> None:
        if prefix := os.environ.get("PALISADE_WHEEL_PREFIX"):
            # The binaries are static, so they run with any C library.
            arch = os.environ["PALISADE_WHEEL_ARCH"]
            build_data["tag"] = f"py3-none-manylinux_2_17_{arch}.musllinux_1_1_{arch}"
            build_data["pure_python"] = False
            programs = sorted(Path(prefix, "bin").iterdir())
            build_data["shared_scripts"] = {str(program): program.name for program in programs}
            build_data["shared_data"] = {str(Path(prefix, "share/palisade")): "share/palisade"}
