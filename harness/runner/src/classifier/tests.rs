use super::*;

fn found(line: &str, is_code: bool) -> Vec<String> {
    let mut classifier = Classifier::default();
    classifier.scan_file(Path::new(if is_code { "server.py" } else { "server.conf" }), line);
    values(&classifier)
}

#[test]
fn literal_after_a_secret_name_is_found() {
    for (line, is_code) in [
        ("requirepass sesame", false),
        ("  password: sesame", false),
        ("redis-cli -h db -a sesame ping", false),
        ("export PGPASSWORD=sesame", false),
        ("exec server --password sesame --port 1", false),
        (r#"start = ["server", "--host", "--db-password", "sesame"]"#, false),
        (r#"setup = ["sh", "-c", "psql -c \"CREATE USER a PASSWORD 'sesame'\""]"#, false),
        ("mysql -uroot -p'sesame' shop", false),
        ("CREATE USER ann IDENTIFIED BY 'sesame';", false),
        ("  <password>sesame</password>", false),
        ("user ann on >sesame ~* +@all", false),
        ("exec server ${DB_PASSWORD:-sesame}", false),
        ("connect('postgres://db/shop?password=sesame')", true),
        ("url = 'redis://:sesame@db'", true),
        (r#"login({"password": "sesame"})"#, true),
        (r#"flags.add_argument("--password", help="x", default="sesame")"#, true),
        (r#"os.environ["DB_PASSWORD"] = b'sesame'"#, true),
    ] {
        assert_eq!(found(line, is_code), ["sesame"], "{line}");
    }
    for password in ["/Ab3+x=", "+Ab3", "-Ab3", "$Ab3", "ab&cd"] {
        assert_eq!(found(&format!("requirepass {password}"), false), [password]);
    }
}

#[test]
fn password_in_a_yaml_list_is_found() {
    for (text, expected) in [
        ("command: [server, --admin-password, sesame]", &["sesame"][..]),
        ("command:\n  - redis-server\n  - --requirepass\n  - 'se,same'\n", &["se,same"]),
        ("test: [CMD, redis-cli, -a, sesame, ping]", &["sesame"]),
        ("command: [server, --password, '${PASS}', serve]\nenvironment: ['DB_PASSWORD=${PASS}']", &[]),
        ("command:\n  - --password\nimage: sesame\nbroken: [", &[]),
    ] {
        let mut classifier = Classifier::default();
        classifier.scan_file(Path::new("compose.yaml"), text);
        assert_eq!(values(&classifier), expected, "{text}");
    }
}

#[test]
fn prose_and_code_are_not_secrets() {
    for (line, is_code) in [
        (r#"assert "--db-password" in sys.argv and ok"#, true),
        (r#""""Starts only with --db-password and a port.""""#, true),
        ("def connect(password: str, key=key1234567):", true),
        (r#"body = "password=" + password + "&user=" + user"#, true),
        (r#"send(os.environ["PASSWORD"], "POST")"#, true),
        (r#"fields = ["password", "email"]"#, true),
        ("# Use --password unless you have a key.", false),
        (r#"about = "the password: anything goes""#, false),
        (r#"exec server --password "$DB_PASSWORD" --tls-key server1.pem"#, false),
        ("requirepass {db-password}", false),
        ("proxy_pass http://backend;", false),
        ("password = 'postgres'", false),
    ] {
        assert_eq!(found(line, is_code), [""; 0], "{line}");
    }
}

fn values(classifier: &Classifier) -> Vec<String> {
    classifier.secrets().into_iter().map(|(_, value)| value).collect()
}

fn in_variable(assignment: &str) -> Vec<String> {
    let (name, value) = assignment.split_once('=').unwrap();
    let mut classifier = Classifier::default();
    classifier.scan_value(name, value);
    values(&classifier)
}

#[test]
fn variables_of_well_known_software_are_secret() {
    let names = "MYSQL_PWD RABBITMQ_DEFAULT_PASS PGPASSWORD REDISCLI_AUTH RABBITMQ_ERLANG_COOKIE SECRET_KEY_BASE \
                 AWS_SECRET_ACCESS_KEY DB_PASSWORD_2 spring.datasource.password apiKey n1:masterauth";
    for name in names.split(' ') {
        assert_eq!(in_variable(&format!("{name}=(se same")), ["(se same"], "{name}");
    }
    for assignment in [
        "NEO4J_AUTH=neo4j/sesame123",
        "STRIPE_KEY=sesame123",
        "Authorization=Bearer sesame123",
        "DSN=ann:sesame123@tcp(db:3306)/shop",
        "DSN=https://sesame123@errors.example/7",
        "DSN=Pwd=sesame123;Server=db",
        "DSN=host=db password='sesame123'",
        "URL=jdbc:postgresql://db/shop?password=sesame123&ssl=true",
        "URLS=nats://a,nats://ann:sesame123@b",
        "JAVA_OPTS=-Xmx1g -Djavax.net.ssl.keyStorePassword=sesame123",
        r#"CONFIG={"db":{"password":"sesame123"}}"#,
    ] {
        assert_eq!(in_variable(assignment).pop().as_deref(), Some("sesame123"), "{assignment}");
    }
}

#[test]
fn ordinary_variables_and_trivial_passwords_are_not_searched_for() {
    let assignments = "PWD=/home/ann PASSWORD_FILE=pw token-ttl=3600 max-keys=100000 PRIMARY_KEY=customer_number \
                       QUEUE_KEY=jobs tls-key=server1.pem auth=ldap initial-cluster-token=etcd PASSWORD=1 \
                       PASSWORD=postgres PASSWORD={db-password} URL=postgres://annabel1@db TOKEN_URL=http://a/b";
    for assignment in assignments.split(' ') {
        assert_eq!(in_variable(assignment), [""; 0], "{assignment}");
    }
}

#[test]
fn short_flag_has_a_password_only_for_some_programs() {
    for (command, expected) in [
        ("mysqladmin ping -psesame", Some("sesame")),
        ("valkey-cli -a sesame", Some("sesame")),
        ("curl -u ann:sesame1", Some("sesame1")),
        ("server -a sesame -peers -u ann:sesame --no-password --verbose", None),
    ] {
        let mut classifier = Classifier::default();
        classifier.scan_command(&command.split(' ').map(str::to_owned).collect_vec());
        assert_eq!(values(&classifier).pop().as_deref(), expected, "{command}");
    }
}

#[test]
fn unusual_values_and_vague_names_are_still_suspect() {
    for (name, before, secret) in [
        ("API_TOKEN", "", "abc123def.x9Q"),
        ("ssl-key", "", "opensesame"),
        ("db-secrets", "", "abc123xyz"),
        ("password", "", "$ECRET123"),
        ("password", "", "abc{9}"),
        ("SLACK_SECRET", "", "https://hooks.example/T0/abc123"),
        ("", "--token=", "hunter2"),
        ("", "--password=", "(ab,cdefgh"),
        ("", "https://h/?api_key=", "abcdefghijklmnop"),
    ] {
        let mut classifier = Classifier::default();
        assert!(classifier.scan_value(name, &format!("{before}{secret}")), "{secret}");
        assert_eq!(classifier.distinctive(true), [secret]);
    }
}
