//! Starts the sidecar containers ([holders](private_net::HeldHost)) that own the services' network
//! namespaces.
//!
//! A holder is a sidecar container, like a Kubernetes pause container. It runs the harness binary, which is
//! mounted into an empty image along with its shared libraries. So no image has to be pulled, and the user's
//! images need no tools.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use private_net::{HOLDER, HeldHost};
use serde_json::{Value, json};

use super::hosts::Host;
use crate::containers::removal::LABEL;
use crate::containers::{Engine, Service, copy_output};

/// The path inside a holder container of the Unix socket that leads to the harness.
const SOCKET: &str = "/harness.sock";
const LIBRARIES: &str = "/libraries";
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);

/// A running sidecar container that owns a service's network namespace.
pub(super) struct Holder {
    /// The holder's container ID.
    pub(super) id: String,
    pub(super) host: HeldHost,
    pub(super) dns: UdpSocket,
}

/// The image and bind mounts for the sidecar (holder) containers that own the services' network namespaces.
pub(super) struct HolderImage<'a> {
    engine: &'a Engine,
    image: &'a str,
    label: &'a str,
    mounts: Vec<Value>,
}

impl<'a> HolderImage<'a> {
    pub(super) fn new(engine: &'a Engine, image: &'a str, label: &'a str) -> io::Result<HolderImage<'a>> {
        // Find the harness's shared libraries as `ldd` does: `LD_TRACE_LOADED_OBJECTS` makes the dynamic
        // linker list them and exit. A static binary prints nothing.
        let mut listing = Command::new("/proc/self/exe");
        let listing =
            listing.arg0(HOLDER).env("LD_TRACE_LOADED_OBJECTS", "1").stdin(Stdio::null()).output()?;
        let mut mounts = vec![bind(&env::current_exe()?, HOLDER)];
        for (source, target) in libraries(&String::from_utf8_lossy(&listing.stdout)) {
            mounts.push(bind(source.as_ref(), &target));
        }
        Ok(HolderImage { engine, image, label, mounts })
    }

    /// Starts the holder container for `host`, and waits for it to connect to a temporary Unix socket in
    /// `directory`.
    pub(super) fn start(&self, host: &Host, service: &Service, directory: &Path) -> io::Result<Holder> {
        // Bind through the directory's file descriptor, because a socket path is limited to 108 bytes.
        let name = format!("holder-{}.sock", host.id);
        let opened = File::open(directory)?;
        let listener = UnixListener::bind(format!("/proc/self/fd/{}/{name}", opened.as_raw_fd()))?;
        let socket = path::absolute(directory.join(name))?;
        let connected = self.connect(host, service, &listener, &socket);
        fs::remove_file(&socket)?;

        let (id, connection) = connected?;
        connection.set_read_timeout(Some(START_TIMEOUT))?;
        let names = host.names.iter().chain(&host.link_aliases).cloned().collect();
        let (host, dns) = HeldHost::receive(connection, host.id, host.addresses.clone(), names)?;
        Ok(Holder { id, host, dns })
    }

    fn connect(
        &self,
        host: &Host,
        service: &Service,
        listener: &UnixListener,
        socket: &Path,
    ) -> io::Result<(String, UnixStream)> {
        // Let any user connect. If the engine uses user namespaces, the holder container isn't root on the
        // host.
        fs::set_permissions(socket, Permissions::from_mode(0o666))?;
        let path = format!("/containers/create?name={}-holder-{}", self.label, host.id);
        let created = self.engine.post(&path, &self.request(host, service, socket))?;
        let id = created["Id"].as_str().unwrap_or_default().to_owned();
        let attach = format!("/containers/{id}/attach?stream=1&stderr=1");
        let errors = self.engine.post_for_stream(&attach, &Value::Null, Some(START_TIMEOUT))?;
        self.engine.post(&format!("/containers/{id}/start"), &Value::Null)?;

        listener.set_nonblocking(true)?;
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            match listener.accept() {
                Ok((connection, _)) => return Ok((id, connection)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(POLL),
                Err(error) => return Err(error),
            }
            if self.engine.get(&format!("/containers/{id}/json"))?["State"]["Running"] != true {
                let mut output = Vec::new();
                copy_output(errors, |_, bytes| output.extend(bytes))?;
                return Err(io::Error::other(String::from_utf8_lossy(&output).trim().to_owned()));
            }
            if Instant::now() >= deadline {
                return Err(ErrorKind::TimedOut.into());
            }
        }
    }

    /// Builds the request that creates a holder container. The host name and DNS settings go here, because
    /// the service inherits them along with the holder's network namespace.
    fn request(&self, host: &Host, service: &Service, socket: &Path) -> Value {
        let mut extra_hosts = vec![format!("{}:{}", host.hostname, host.address())];
        extra_hosts.extend(service.extra_hosts.iter().cloned());
        // Let unprivileged users listen on low ports, as they can in Docker's own networks.
        let mut sysctls = service.network_sysctls.clone();
        sysctls.entry("net.ipv4.ip_unprivileged_port_start".to_owned()).or_insert("0".to_owned());
        let mounts = [self.mounts.clone(), vec![bind(socket, SOCKET)]].concat();
        json!({
            "Image": self.image,
            "Entrypoint": [HOLDER],
            "Cmd": HeldHost::arguments(SOCKET, host.id, &host.addresses),
            "Env": [format!("LD_LIBRARY_PATH={LIBRARIES}")],
            "Hostname": host.hostname,
            "Domainname": service.domain,
            "Labels": { LABEL: self.label },
            "HostConfig": {
                "NetworkMode": "none",
                "Dns": [HeldHost::DNS],
                "DnsSearch": ["."],
                "DnsOptions": ["ndots:0"],
                "ExtraHosts": extra_hosts,
                "Sysctls": sysctls,
                "Mounts": mounts,
                "Devices": [{ "PathOnHost": "/dev/net/tun", "PathInContainer": "/dev/net/tun", "CgroupPermissions": "rw" }],
                "CapDrop": ["ALL"],
                // `DAC_OVERRIDE` is needed because the harness binary may be readable only by its owner.
                "CapAdd": ["NET_ADMIN", "NET_BIND_SERVICE", "DAC_OVERRIDE"],
                // Disable SELinux labeling, which would block access to the TAP device.
                "SecurityOpt": ["label=disable"],
                "LogConfig": { "Type": "none" },
            },
        })
    }
}

fn bind(source: &Path, target: &str) -> Value {
    json!({ "Type": "bind", "Source": source.to_string_lossy(), "Target": target, "ReadOnly": true })
}

/// Parses `ldd`-style output. Returns each library's path on the host, and the path to mount it at in a
/// holder container.
pub(super) fn libraries(listing: &str) -> impl Iterator<Item = (&str, String)> {
    listing.lines().filter_map(|line| {
        let entry = line.trim().rsplit_once(" (0x")?.0;
        let (name, path) = entry.split_once(" => ").unwrap_or((entry, entry));
        // Keep the dynamic linker at its absolute path, which is hard-coded in the binary.
        let target = if name.starts_with('/') { name.to_owned() } else { format!("{LIBRARIES}/{name}") };
        path.starts_with('/').then_some((path, target))
    })
}
