//! Tests the container support that works without a container engine.

use std::fs;
use std::net::Ipv4Addr;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, RCODE, TYPE};

use super::dns::DnsEntry;
use super::model::Model;
use super::output::Output;
use super::*;
use crate::containers::Project;
use crate::containers::tests::{prepared, project, project_in};
use crate::settings::secrets::Secrets;

fn hosts(project: Project) -> Hosts {
    let replicas =
        project.long_running().flat_map(|service| (1..=service.replicas).map(|n| (service.name.clone(), n)));
    let nodes = (1..).map(NodeId).zip(replicas).collect();
    let deployment = Deployment {
        known_images: [].into(),
        project: Arc::new(project),
        nodes,
        with_ready_check: Vec::new(),
        database_ports: BTreeMap::new(),
        sentinels: BTreeMap::new(),
    };
    Hosts::assign(&deployment).unwrap()
}

#[test]
fn model_cannot_write_to_user_files() {
    let directory = tempfile::tempdir().unwrap();
    for path in ["data/live.db", "conf/app.conf", "docs/index.html", "files/one.txt"] {
        let path = directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "content").unwrap();
    }
    let config = r#"
        services:
          app:
            image: app
            container_name: production
            labels: { traefik.enable: "true" }
            ports: ["80:80"]
            restart: always
            volumes: ["live:/live", "./data:/data", "./conf:/conf", "./conf:/view:ro", "./docs:/docs:ro,Z", "./files/one.txt:/one"]
        volumes: { live: { name: production-data, external: true } }"#;
    let project = project_in(directory.path(), config).unwrap();
    let prepared = prepared(&project).unwrap();
    let model =
        Model { label: "run", prepared: &prepared, files_directory: "/engine/files", clears_proxies: false };
    let model = model.generate(&project, &[("run-app".to_owned(), &project.services["app"], "holder")]);

    let app = &model["services"]["run-app"];
    let mount = |mount: &Value| format!("{}:{}", mount["source"].as_str().unwrap(), mount["read_only"]);
    let docs = format!("{}/docs:true", directory.path().display());
    assert_eq!(
        app["volumes"].as_array().unwrap().iter().map(mount).collect_vec(),
        ["volume-live:false", "copy1:false", "copy2:false", "copy2:true", &docs, "/engine/files/5:false"]
    );
    assert_eq!(model["volumes"]["volume-live"]["name"], "run-volume-live");
    for word in ["production", "traefik", "ports", "restart"] {
        assert!(!model.to_string().contains(word), "{word} is in {model}");
    }

    // The user's live data in `./data` must not be copied into the archive.
    let mut archive = tar::Archive::new(&prepared.copies.archive[..]);
    let paths = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string());
    assert_eq!(paths.collect_vec(), ["copies/copy2", "copies/copy2/app.conf", "copies/files/5"]);
}

#[test]
fn static_addresses_are_kept_and_the_others_share_their_subnet() {
    let Hosts { all, clients } = hosts(project(
        "
        services:
          app: { image: app, scale: 2, depends_on: { init: { condition: service_completed_successfully } } }
          db: { image: db, networks: { back: { ipv4_address: 172.20.0.2 } } }
          init: { image: init }
        networks: { back: { ipam: { config: [{ subnet: 172.20.0.0/16 }] } } }",
    ));
    let table = all.iter().map(|host| format!("{} {}", host.name, host.address())).join(", ");
    assert_eq!(table, "app-1 172.20.0.1, app-2 172.20.0.3, db 172.20.0.2, init 172.20.0.4");
    assert_eq!(clients, Ipv4Addr::new(172, 20, 0, 5));
}

#[test]
fn only_running_containers_resolve() {
    let all = hosts(project(
        "services: { app: { image: app, scale: 2, networks: { default: { aliases: [Web] } } } }",
    ))
    .all;
    let flags = [true, true].map(|flag| Arc::new(AtomicBool::new(flag)));
    let dns = Dns::new(
        all.into_iter().zip(flags.clone()).map(|(host, resolves)| DnsEntry { host, resolves }).collect(),
    );
    let ask = |name: &str, kind: TYPE| {
        let mut query = Packet::new_query(7);
        query.questions.push(Question::new(Name::new_unchecked(name), kind.into(), CLASS::IN.into(), false));
        let response = dns.respond(&query.build_bytes_vec().unwrap(), &[]).unwrap();
        let response = Packet::parse(&response).unwrap();
        let responses = response.answers.iter().map(|response| match &response.rdata {
            RData::A(record) => Ipv4Addr::from(record.address).to_string(),
            RData::PTR(name) => name.0.to_string(),
            other => panic!("{other:?}"),
        });
        (response.rcode() == RCODE::NoError).then(|| responses.sorted().join(" "))
    };
    assert_eq!(ask("WEB", TYPE::A).unwrap(), "10.77.0.1 10.77.0.2");
    assert_eq!(ask("app", TYPE::AAAA).unwrap(), "");
    assert_eq!(ask("2.0.77.10.in-addr.arpa", TYPE::PTR).unwrap(), "app-2");

    flags[0].store(false, Ordering::Relaxed);
    assert_eq!(ask("app", TYPE::A).unwrap(), "10.77.0.2");
    assert_eq!(ask("shop-app-1", TYPE::A), None);
    assert_eq!(ask("example.org", TYPE::A), None);
    assert!(dns.hint().ends_with("did not resolve: example.org"), "{}", dns.hint());
}

#[test]
fn alias_of_a_link_is_private_to_its_service() {
    let config =
        "services: { app: { image: app, links: ['store:DB'] }, db: { image: db }, store: { image: db } }";
    let project = project(config);
    let links = project.services["app"].links.clone();
    let entry = |host| DnsEntry { host, resolves: Arc::new(AtomicBool::new(true)) };
    let dns = Dns::new(hosts(project).all.into_iter().map(entry).collect());
    let mut query = Packet::new_query(7);
    query.questions.push(Question::new(Name::new_unchecked("db"), TYPE::A.into(), CLASS::IN.into(), false));

    for (links, host) in [(links, 3), (Vec::new(), 2)] {
        let response = dns.respond(&query.build_bytes_vec().unwrap(), &links).unwrap();
        let responses = Packet::parse(&response).unwrap().answers;
        assert_eq!(responses.len(), 1);
        assert_eq!(responses[0].rdata, RData::A(Ipv4Addr::new(10, 77, 0, host).into()));
    }
}

#[test]
fn secret_that_is_split_across_reads_is_concealed() {
    let directory = tempfile::tempdir().unwrap();
    let secrets = Arc::new(Secrets::default());
    let placeholder = secrets.register_value(&"hush-hush".into());
    let capture = crate::capture::Capture::new(secrets.clone(), Duration::ZERO);
    let output = Output { directory: directory.path().to_owned(), secrets, capture };
    output.copy(&b"\x02\0\0\0\0\0\0\x08a\nb hush\x02\0\0\0\0\0\0\x05-hush"[..], false).unwrap();
    output.capture.finish();
    assert_eq!(fs::read_to_string(directory.path().join("stderr")).unwrap(), format!("a\nb {placeholder}"));
}

#[test]
fn exit_codes_above_128_are_signals() {
    let described =
        [0, 3, 137, 139, 255].map(|code| nemesis_net::process::describe(container::exit_status(code)));
    assert_eq!(described, ["exit 0", "exit 3", "signal 9", "signal 11", "exit 255"]);
}

#[test]
fn libraries_keep_the_names_that_the_program_uses() {
    let listing =
        "\tlinux-vdso.so.1 (0x7f1)\n\tlibc.so.6 => /usr/lib/libc-2.31.so (0x7f2)\n\t/lib64/ld.so.2 (0x7f3)\n";
    let libraries = holders::libraries(listing).map(|(source, target)| format!("{source} {target}"));
    assert_eq!(
        libraries.collect_vec(),
        ["/usr/lib/libc-2.31.so /libraries/libc.so.6", "/lib64/ld.so.2 /lib64/ld.so.2"]
    );
}
