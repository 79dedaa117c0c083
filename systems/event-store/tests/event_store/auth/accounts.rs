//! The `Users` service, and the subcommands that use it.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use wire::etcdserverpb::auth_client::AuthClient;
use wire::etcdserverpb::cluster_client::ClusterClient;
use wire::etcdserverpb::{AuthenticateRequest, MemberListRequest};
use wire::event_store::client::users::{
    ChangePasswordReq, DetailsResp, ResetPasswordReq, change_password_req, reset_password_req,
};

use super::*;

fn exception<T: Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.unwrap_err();
    (status.code(), status.metadata().get("exception").unwrap().to_str().unwrap().to_owned())
}

async fn change_password(client: &Client, user: &str, current: &str, new: &str) -> Result<(), Status> {
    let options = change_password_req::Options {
        login_name: user.to_owned(),
        current_password: current.to_owned(),
        new_password: new.to_owned(),
    };
    client
        .call(&format!("{USERS}/ChangePassword"), ChangePasswordReq { options: Some(options) })
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn user_errors_have_the_names_that_clients_expect() {
    let server = Running::start_with_admin(&[]).await;
    let admin = server.user("admin");
    admin.create_user("app", &["shop"]).await.unwrap();
    let conflict = (Code::FailedPrecondition, "user-conflict".to_owned());
    assert_eq!(exception(admin.create_user("app", &[]).await), conflict);
    for method in ["Delete", "Disable", "Enable", "Details", "Update"] {
        let not_found = (Code::NotFound, "user-not-found".to_owned());
        assert_eq!(exception(admin.manage_user(method, "nobody").await), not_found, "{method}");
    }
    for (user, password) in [("$admins", "x"), ("a:b", "x"), ("", "x"), ("new", ""), ("new", &"x".repeat(73))]
    {
        let created = admin.call(&format!("{USERS}/Create"), define_user(user, password, &[])).await;
        assert_eq!(code(created), Code::InvalidArgument, "{user}");
    }
    let update = admin.call(&format!("{USERS}/Update"), define_user("app", "another", &[])).await;
    assert!(update.unwrap_err().message().contains("use ResetPassword"));

    // A non-admin user can only see their own account.
    let details = server.user("app").manage_user("Details", "app").await.unwrap();
    assert_eq!(DetailsResp::decode(details[0].clone()).unwrap().user_details.unwrap().groups, ["shop"]);
    assert_denied(server.user("app").manage_user("Details", "admin").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn old_password_stops_working_although_it_was_cached() {
    let server = Running::start_with_admin(&[]).await;
    let admin = server.user("admin");
    admin.create_user("app", &[]).await.unwrap();
    let logs_in =
        async |password: &str| code(server.login("app", password).manage_user("Details", "app").await);
    let app = server.user("app");

    assert_denied(change_password(&app, "app", "guess", "second").await);
    assert_denied(change_password(&app, "admin", &password("admin"), "second").await);
    change_password(&app, "app", &password("app"), "second").await.unwrap();
    assert_eq!(logs_in(&password("app")).await, Code::Unauthenticated);
    assert_eq!(logs_in("second").await, Code::Ok);

    let options =
        reset_password_req::Options { login_name: "app".to_owned(), new_password: "third".to_owned() };
    admin.call(&format!("{USERS}/ResetPassword"), ResetPasswordReq { options: Some(options) }).await.unwrap();
    assert_eq!(logs_in("second").await, Code::Unauthenticated);
    for (method, expected) in
        [("Disable", Code::Unauthenticated), ("Enable", Code::Ok), ("Delete", Code::Unauthenticated)]
    {
        admin.manage_user(method, "app").await.unwrap();
        assert_eq!(logs_in("third").await, expected, "{method}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn etcd_clients_log_in_with_a_token() {
    let server = Running::start_with_admin(&[]).await;
    server.user("admin").create_user("app", &[]).await.unwrap();
    let channel = server.anonymous().channel;
    let authenticate = async |password: String| {
        AuthClient::new(channel.clone())
            .authenticate(AuthenticateRequest { name: "app".to_owned(), password })
            .await
    };
    assert_eq!(code(authenticate("guess".to_owned()).await), Code::Unauthenticated);

    let token = authenticate(password("app")).await.unwrap().into_inner().token;
    let list_members = async || {
        let mut request = tonic::Request::new(MemberListRequest::default());
        request.metadata_mut().insert("token", token.parse().unwrap());
        code(ClusterClient::new(channel.clone()).member_list(request).await)
    };
    assert_eq!(list_members().await, Code::Ok);
    server.user("admin").manage_user("Disable", "app").await.unwrap();
    assert_eq!(list_members().await, Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn oversized_password_does_not_wait_for_the_hasher() {
    let server = Running::start_with_admin(&[]).await;
    let oversized = "x".repeat(1 << 20);
    let login = AuthenticateRequest { name: "admin".to_owned(), password: oversized.clone() };
    let logged_in = server.anonymous().call("/etcdserverpb.Auth/Authenticate", login).await;
    assert_eq!(code(logged_in), Code::OutOfRange);
    let admin = server.user("admin");
    assert_eq!(code(change_password(&admin, "admin", &oversized, "second").await), Code::OutOfRange);

    // A request with the longest valid name, password and group list is still within the size limit.
    let name = "x".repeat(128);
    let largest = define_user(&name, &"x".repeat(72), &[name.as_str(); 32]);
    admin.call(&format!("{USERS}/Create"), largest).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn call_that_is_completed_after_a_revocation_is_denied() {
    let server = Running::start_with_admin(&[]).await;
    let admin = server.user("admin");
    admin.create_user("former", &[]).await.unwrap();
    let former = server.user("former");
    let set_groups = async |groups: &[&str]| {
        admin.call(&format!("{USERS}/Update"), define_user("former", "", groups)).await.unwrap();
    };

    // `State` is authorized against a linearizable view, and `List` against local state. Both take an empty
    // request.
    for path in ["/events.backup.v1.Backup/State", "/events.v1.Projections/List"] {
        set_groups(&["$admins"]).await;
        let (requests, unsent) = mpsc::channel(1);
        let held_call = former.open(path, ReceiverStream::new(unsent));
        let revoke = async {
            // Make two round trips on the same connection, so that the server authorizes the headers of
            // `held_call` before the revocation.
            for _ in 0..2 {
                former.exchange(path, vec![Vec::new()]).await.unwrap();
            }
            set_groups(&[]).await;
            // Send the body of `held_call`. Ignore a send error, which means that the call was already
            // denied.
            let _ = requests.send(Vec::new()).await;
            drop(requests);
        };
        let (result, ()) = tokio::join!(held_call, revoke);
        assert_eq!(code(result), Code::PermissionDenied, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn subcommands_manage_users_and_log_in() {
    let server = Running::start();
    server.client().await;
    let url = |login: &str| format!("kurrentdb://{login}@{}?tls=false", server.address);
    let script = [
        "auth enable",
        "user add admin --group $admins --new-password-file ADMIN_FILE",
        "user add shop --full-name Shop --new-password-file SHOP_FILE",
        "auth enable AS_SHOP",
        "auth enable --user admin --password-file SHOP_FILE",
        "auth status",
        "auth enable AS_ADMIN",
        "auth status",
        "append orders placed 1",
        "append orders placed 1 AS_SHOP",
        r#"append $$orders $metadata {"$acl":{"$write":"sales"}} AS_ADMIN"#,
        r#"append $$orders $metadata {"$acl":{"$w":"sales"}} AS_ADMIN"#,
        "user set-groups shop sales AS_ADMIN",
        "append orders placed 1 AS_SHOP",
        "user set-password shop --new-password-file ADMIN_FILE AS_SHOP",
        "append orders placed 1 AS_SHOP",
        "user disable shop AS_ADMIN",
        "user list AS_ADMIN",
        "user delete admin AS_ADMIN",
        "auth disable AS_ADMIN",
        "append orders placed 1",
    ];
    let mut transcript = String::new();
    for line in script {
        let arguments = line
            .replace("AS_ADMIN", &login_flags("admin"))
            .replace("AS_SHOP", &login_flags("shop"))
            .replace("ADMIN_FILE", &password_file("admin"))
            .replace("SHOP_FILE", &password_file("shop"));
        let output = server.run(&arguments, "");
        let text = [output.stdout, output.stderr].concat();
        transcript.extend(["$ ", line, "\n", str::from_utf8(&text).unwrap()]);
    }
    assert_eq!(transcript, include_str!("transcript.txt"));

    // A connection string can have the credentials too. If it is invalid, the error must not quote them.
    assert!(server.run_as("admin", "auth enable").status.success());
    assert!(String::from_utf8(server.run("status", "").stderr).unwrap().contains("check --user"));
    let status = |url: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_event-store"));
        command.args(["status", "--url", url]).output().unwrap()
    };
    assert!(status(&url("admin:hunter2%2Dadmin")).status.success());
    for invalid in [
        url("admin:hunter2-a?b"),
        url("admin:hunter2-a") + "x",
        "http://admin:hunter2-a@127.0.0.1:port".to_owned(),
        format!("http://admin:hunter2-admin@{}", server.address),
    ] {
        let error = String::from_utf8(status(&invalid).stderr).unwrap();
        assert!(error.contains("USER:PASSWORD@") && !error.contains(PASSWORD_PREFIX), "{error}");
    }

    let listed: serde_json::Value =
        serde_json::from_slice(&server.run_as("admin", "user list --json").stdout).unwrap();
    assert_keys(&listed["users"][0], "name full_name groups disabled");
}
