"""Builds the wheel for pip, from a checkout or a git URL (PEP 517).

Maturin compiles the program and packs the wheel. This module adds what `pyproject.toml` cannot say, since it depends
on the machine and the commit: the licences of the linked code, the flags for a static program, and the platform tags.
"""

from __future__ import annotations

import contextlib
import json
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any

import maturin

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
OWN_LICENCE = "MIT OR Apache-2.0"
OWN_LICENCE_FILES = ["LICENSE-APACHE", "LICENSE-MIT"]

sys.dont_write_bytecode = True
sys.path.append(str(ROOT / ".ci"))
third_party = import_module("third_party")
os.environ["MATURIN_NO_MISSING_BUILD_BACKEND_WARNING"] = "1"


class UnsupportedOperation(Exception):
    """PEP 517 gives this name to the error of a backend that cannot build a source distribution."""


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("the program needs the whole repository; install it from a checkout or a git URL")


def build_wheel(
    wheel_directory: str, config_settings: Mapping[str, Any] | None = None, metadata_directory: object = None
) -> str:
    """Returns the name of the wheel.

    The setting `maturin.build-args` takes further flags, such as `--profile dev`. The setting `manifest` replaces the
    program's crate, for `.ci/package --program`.
    """
    out = Path(wheel_directory).resolve()
    flags = maturin.get_maturin_pep517_args(config_settings)
    files = {name: (ROOT / name).read_bytes() for name in OWN_LICENCE_FILES}
    manifest = Path((config_settings or {}).get("manifest", ROOT / "harness/cli/Cargo.toml"))
    try:
        notices = third_party.collect(ROOT)
    except (third_party.LicenceError, FileNotFoundError) as error:
        # A static program contains the C library, and must not be passed on without the notices.
        print(f"this wheel is only for this machine, and its program is not static: {error}", file=sys.stderr)
        with project(manifest, OWN_LICENCE, files):
            return str(maturin.build_wheel(str(out), {"maturin.build-args": flags}))

    flags += ["--compatibility", "manylinux2014", "--", *static_flags()]
    with project(manifest, notices.expression, files | notices.files):
        name = maturin.build_wheel(str(out), {"maturin.build-args": flags})
    # A static program needs no C library, but Maturin refuses the tag of musl for a program that was linked with glibc.
    tag = f"--platform-tag=+musllinux_1_1_{platform.machine()}"
    return output(sys.executable, "-m", "wheel", "tags", "--remove", tag, str(out / name))


def static_flags() -> list[str]:
    """Flags for the last crate only: macros and build scripts cannot be static."""
    flags = ["-C", "target-feature=+crt-static"]
    if (ROOT / ".git").exists() and not output("git", "status", "--porcelain", "--untracked-files=no"):
        # `harness merge` compares this id, so it is the same for all architectures.
        flags += ["-C", "link-arg=-Wl,--build-id=0x" + output("git", "rev-parse", "HEAD")]
    return flags


@contextlib.contextmanager
def project(manifest: Path, licence: str, licence_files: Mapping[str, bytes]) -> Iterator[None]:
    """Works in a temporary copy of this folder, since Maturin takes licence files only from beside `pyproject.toml`."""
    fields = f'license = "{licence}"\nlicense-files = {json.dumps(list(licence_files))}\ndynamic = ["version"]'
    text = (HERE / "pyproject.toml").read_text(encoding="utf-8")
    text = text.replace('dynamic = ["license", "license-files", "version"]', fields)
    text = text.replace('"../../README.md"', '"README.md"')
    text = text.replace('"../../harness/cli/Cargo.toml"', json.dumps(str(manifest), ensure_ascii=False))

    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "pyproject.toml").write_text(text, encoding="utf-8")
        shutil.copy(ROOT / "README.md", folder)
        caches = shutil.ignore_patterns("__pycache__")
        shutil.copytree(HERE / "distributed_harness", Path(folder, "distributed_harness"), ignore=caches)
        for name, content in licence_files.items():
            Path(folder, name).write_bytes(content)
        os.chdir(folder)
        try:
            yield
        finally:
            os.chdir(HERE)


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
