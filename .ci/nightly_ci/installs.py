"""Installs third-party software. Any error fails the part, so that a mistyped version can't pass for a skip."""

import fcntl
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO
from urllib.parse import urlsplit

from .checks import SetupError
from .context import Context
from .ledger import short_hash
from .shell import POLL_SECONDS, quote

DEBIAN_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
DEBIAN_MIRROR = "http://deb.debian.org/debian/"


def debian(context: Context, packages: str) -> None:
    context.shell.require(f".ci/install --required {packages}")


def pypi(context: Context, packages: str) -> Path:
    """Installs packages in a virtual environment, and returns its `bin` directory."""

    def install(directory: Path) -> None:
        context.shell.require(f"python3 -m venv {quote(directory)}")
        context.shell.require(f"{quote(directory / 'bin/pip')} install {packages}")

    return install_once(context, f"pypi {packages}", install) / "bin"


def conda_forge(context: Context, package: str) -> Path:
    """Installs a package in its own environment, and returns its `bin` directory."""

    def install(directory: Path) -> None:
        conda = shutil.which("micromamba") or shutil.which("conda")
        if not conda:
            raise SetupError(f"{package} comes from conda-forge, which needs micromamba or conda on PATH")
        flags = f"--yes --prefix {quote(directory)} --override-channels --channel conda-forge"
        context.shell.require(f"{quote(Path(conda))} create {flags} {package}")

    return install_once(context, f"conda-forge {package}", install) / "bin"


def recent_etcd(context: Context) -> Path:
    """Returns etcd 3.5.30 or later. Debian's stable release and conda-forge only have older versions."""
    if given := os.environ.get("RECENT_ETCD"):
        return Path(shutil.which(given) or given).absolute()
    return debian_release(context, "sid", "etcd-server") / "usr/bin/etcd"


def debian_release(context: Context, release: str, package: str) -> Path:
    """Unpacks a package from any Debian release, without its dependencies, and returns the root of its files."""

    def unpack(directory: Path) -> None:
        # Ubuntu has neither Debian's keys nor a Debian mirror by default.
        if not Path(DEBIAN_KEYRING).exists():
            debian(context, "debian-archive-keyring")
        mirrors = context.shell.run("apt-get indextargets --no-release-info --format $(REPO_URI)").stdout.split()
        mirror = next((uri for uri in mirrors if urlsplit(uri).path == "/debian/"), DEBIAN_MIRROR)

        # apt gets its own sources, lists and cache, so the machine's packages stay as they are.
        (directory / "lists/partial").mkdir(parents=True)
        sources = directory / "sources.list"
        sources.write_text(f"deb [signed-by={DEBIAN_KEYRING} target=Packages] {mirror} {release} main\n")
        apt = f"apt-get -o Dir::Etc::SourceList={quote(sources)} -o Dir::Etc::SourceParts=-"
        apt += f" -o Dir::State::Lists={quote(directory / 'lists')} -o Dir::Cache={quote(directory)}"
        context.shell.require(f"{apt} update")
        context.shell.require(f"{apt} download {package}/{release}", directory)
        [archive] = directory.glob("*.deb")
        context.shell.require(f"dpkg-deb --extract {quote(archive)} {quote(directory)}")

    return install_once(context, f"debian {release} {package}", unpack)


def install_once(context: Context, request: str, install: Callable[[Path], None]) -> Path:
    """Returns the directory that `install` has created for this request, now or in an earlier run."""
    directory = context.target / "databases" / short_hash(request.encode())
    marker = directory / "installed.txt"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with directory.with_suffix(".lock").open("w") as lock:
        # A concurrent part may be installing the same packages.
        _wait_for_lock(context, lock)
        if not marker.exists():
            # An interrupted installation may have left some of its files.
            shutil.rmtree(directory, ignore_errors=True)
            install(directory)
            marker.write_text(f"{request}\n")
    return directory


def _wait_for_lock(context: Context, file: IO[str]) -> None:
    # A blocking call would ignore Ctrl-C, because the signal handler only sets a flag.
    while True:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            context.shell.raise_if_stopped()
            time.sleep(POLL_SECONDS)
        else:
            return
