use report::Crash;
use serde_json::json;

use super::*;

fn secrets() -> Secrets {
    Secrets::new(["token".to_owned(), "pin".to_owned()].into())
}

/// Returns the text with `#` in place of each placeholder.
fn masked(mut text: String) -> String {
    while let Some(start) = text.find(PREFIX) {
        text.replace_range(start..start + PLACEHOLDER_LENGTH, "#");
    }
    text
}

#[test]
fn named_field_is_replaced_wherever_its_value_occurs_and_restored_exactly() {
    let secrets = secrets();
    let response = json!({
        "link": "é /x?t=a%2Fb-long-one&",
        "in": [{ "token": "a/b-long-one", "pin": 12 }],
        "a/b-long-one": 12,
    });
    let mut concealed = response.clone();
    secrets.conceal(&mut concealed);
    assert_eq!(
        masked(concealed.to_string()),
        r##"{"link":"é /x?t=#&","in":[{"token":"#","pin":"#"}],"#":12}"##
    );
    let token = concealed["in"][0]["token"].as_str().unwrap();
    assert_eq!(secrets.concealed("a/b-long-onea/b-long-one."), format!("{token}{token}."));

    secrets.reveal(&mut concealed);
    assert_eq!(concealed, response);
}

#[test]
fn secret_is_found_in_common_encodings() {
    let secrets = secrets();
    secrets.learn("k/y &é+😀'x");
    for spelling in [
        "k%2Fy%20%26%C3%A9%2B%F0%9F%98%80%27x",
        "k/y%20%26%c3%a9+%f0%9f%98%80'x",
        "k%2Fy+%26%C3%A9%2B%F0%9F%98%80%27x",
        "k%252Fy%2520%2526é%252B😀'x",
        "k/y &amp;é+😀&#39;x",
        "k&#x2F;y &amp;&#233;+😀&apos;x",
        r"k\/y \u0026\u00e9+\ud83d\ude00'x",
        r"k/y &\xc3\xa9+\xf0\x9f\x98\x80\'x",
        r"k\/y \u0026amp;é+😀'x",
        r"k/y &é+😀'\''x",
        r#"k/y &é+😀'"'"'x"#,
        r"k/y\ \&é+😀\'x",
        "k/y &é+😀''x",
        "ay95ICbDqSvwn5iAJ3g",
        "/to/YW5uOmsveSAmw6kr8J-YgCd4",
    ] {
        assert_eq!(masked(secrets.concealed(&format!("é%41 {spelling} &lt;"))), "é%41 # &lt;", "{spelling}");
    }

    secrets.learn("cookie%3D%3Dvalue");
    assert_eq!(masked(secrets.concealed("cookie==value")), "#");
}

#[test]
fn short_and_truncated_secrets_are_redacted_in_output() {
    let secrets = secrets();
    secrets.conceal(&mut json!({ "pin": 4821, "token": { "value": "abcdefghijklmnopqrstuvwxyz" } }));
    let text = "{'pin': 4821} 148210 abcdefghijklmn…";
    assert_eq!(secrets.concealed(text), text);
    assert_eq!(masked(secrets.concealed_output(text)), "{'pin': #} 148210 #…");
}

#[test]
fn password_that_may_be_ordinary_data_is_replaced_in_logs_but_not_in_results() {
    let secrets = Secrets::default();
    for password in ["4821", "a&b1", "inventory"] {
        secrets.learn_password(password);
    }
    assert_eq!(
        secrets.concealed_log("4821 148210 a%26b1 -p4821 inventory").replace(REDACTED, "#"),
        "# 148210 # -p# #"
    );
    assert_eq!(secrets.concealed("version 4821.1"), "version 4821.1");

    let result = json!({ "inventory": [4821, "4821", "inventory"] });
    let mut recorded = result.clone();
    secrets.conceal(&mut recorded);
    assert_eq!(recorded, result);
}

#[test]
fn password_in_an_operation_gets_the_same_placeholder_everywhere_and_is_restored() {
    let secrets = Secrets::default();
    secrets.learn_password("tr0ub4dor&3");
    secrets.learn_password("sesame");
    let mut arguments = json!({ "url": "amqp://ann:tr0ub4dor%263@mq", "new_password": "sesame" });
    let response = json!({ "sesame": ["sesame", "sesame street"], "was": "tr0ub4dor&3" });
    let mut result = response.clone();
    secrets.conceal_passwords(&mut arguments);
    secrets.conceal(&mut result);

    assert_eq!(masked(arguments.to_string()), r##"{"url":"amqp://ann:#@mq","new_password":"#"}"##);
    assert_eq!(masked(result.to_string()), r##"{"sesame":["#","sesame street"],"was":"#"}"##);
    assert_eq!(result["sesame"][0], arguments["new_password"]);
    secrets.reveal(&mut result);
    assert_eq!(result, response);
}

#[test]
fn trivial_password_is_redacted_only_where_it_is_labeled_and_a_suspect_value_everywhere() {
    let mut classifier = Classifier::default();
    for (name, value) in [("DB_PASSWORD", "1"), ("PGPASSWORD", "postgres"), ("cookie", "oatmeal")] {
        classifier.scan_value(name, value);
    }
    let secrets = Secrets::default();
    secrets.learn_classified(&classifier);
    for (line, expected) in [
        ("postgres://postgres:postgres@10.0.0.1/db", "postgres://postgres:#@10.0.0.1/db"),
        (r#"{"db_password": "1", "retries": 1}"#, r##"{"db_password": "#", "retries": 1}"##),
        ("--pass 1 requirepass 1 PGPASSWORD=postgres", "--pass # requirepass # PGPASSWORD=#"),
        ("pass 1 of 3, password=12", "pass 1 of 3, password=12"),
        ("wrong password for user postgres", "wrong password for user postgres"),
        ("got oatmeal", "got #"),
    ] {
        assert_eq!(secrets.concealed_log(line).replace(REDACTED, "#"), expected);
        assert_eq!(secrets.find(line, false).len(), expected.matches('#').count(), "{line}");
    }
}

#[test]
fn encoded_short_password_is_found_next_to_binary_data() {
    let secrets = Secrets::default();
    secrets.learn_password("a&b1");
    assert_eq!(secrets.concealed_log("%ff a%26b1 %fe"), "%ff [redacted] %fe");
}

#[test]
fn base64_that_repeats_a_secret_is_one_match() {
    let mut matcher = Matcher::default();
    matcher.add("open sesame");
    let run = BASE64_STANDARD_NO_PAD.encode("open sesame".repeat(30));
    assert_eq!(matcher.find(&format!("{run} {run}")), [0..440, 441..881]);
}

#[test]
fn only_equal_secrets_of_one_system_have_equal_placeholders() {
    let [one, other] = [secrets(), secrets()];
    assert_eq!(one.register_value(&json!("x")), one.register_value(&json!("x")));
    assert_ne!(one.register_value(&json!("x")), one.register_value(&json!("y")));
    assert_ne!(one.register_value(&json!("x")), other.register_value(&json!("x")));
}

#[test]
fn only_long_new_token_like_strings_become_secrets() {
    let secrets = secrets();
    let [argument, response, token] = ["argument", "answer", "token"].map(|text| text.repeat(4));
    secrets.reveal(&mut json!({ "order": argument }));
    secrets.conceal(&mut json!([response]));
    let ordinary = ["confirmed", "2031-05-06T07:08:09.123+02:00", "annabelle@shop.example"];
    for text in [&argument, &response, &token].map(String::as_str).into_iter().chain(ordinary) {
        secrets.suspect(text);
        assert_eq!(secrets.concealed(text) != text, text == token, "{text}");
    }
}

#[test]
fn tokens_are_distinguished_from_error_messages() {
    let text = "NotAuthorizedException: invalid_username_or_password, password required. \
                sid=ab12cd34&next=/welcome/0123456789abcdef0123. {\"mfa\":\"QwErTyUiOpAsDfGhJkLz";
    assert_eq!(
        find_tokens(text),
        ["ab12cd34", "/welcome/0123456789abcdef0123", "0123456789abcdef0123", "QwErTyUiOpAsDfGhJkLz"]
    );
}

#[test]
fn parts_of_a_long_secret_are_redacted() {
    let secrets = Secrets::default();
    secrets.learn_with_lines("the-first-line-of-a-key\r\nthe-second-line-of-a-key\r\n}");
    assert_eq!(masked(secrets.concealed("n1 | the-second-line-of-a-key }")), "n1 | # }");
    assert_eq!(masked(secrets.concealed_message("the response `the-first-line`")), "the response `#`");
}

#[test]
fn secret_in_a_stack_frame_leaves_the_crash_signature_stable() {
    let secrets = Secrets::default();
    secrets.learn("inventory");
    let signature = |file: &str| {
        let trace =
            format!("Traceback (most recent call last):\n  File \"{file}\", line 7, in take\nKeyError: 3\n");
        Crash::find_all(&secrets.concealed(&trace))[0].signature()
    };
    assert_eq!(signature("inventory.py"), "KeyError in take (secret.py:7)");
    assert_eq!(signature("secret-santa-assignments.py"), "KeyError in take (secret-santa-assignments.py:7)");
}

#[test]
fn request_name_keeps_no_leading_words_of_a_secret() {
    let secrets = secrets();
    secrets.conceal(&mut json!({ "token": "correct-horse-battery-9z" }));
    assert_eq!(secrets.concealed_name("GET /hooks/correct-horse-battery-?"), "GET /hooks/??");
}

#[test]
fn request_name_keeps_no_words_around_the_number_in_a_secret() {
    let secrets = Secrets::default();
    secrets.learn("blue-42-falcon");
    secrets.learn("my_7_horses");
    secrets.learn_password("Summer.2024");
    for name in ["GET /blue-?-falcon/pay", "GET /?_horses/pay", "GET /Summer.?/pay"] {
        assert_eq!(secrets.concealed_name(name), "GET /?/pay");
    }
    assert_eq!(secrets.concealed_name("GET /blue-?-cart"), "GET /blue-?-cart");
}

#[test]
fn request_name_keeps_no_short_prefix_of_a_secret() {
    let secrets = Secrets::default();
    secrets.learn("blue-x9k2q7");
    secrets.learn("green:x9k2q7");
    secrets.learn("a/x9k2q7w4");
    secrets.learn_password("pink_42");
    for name in ["GET /blue-?/pay", "GET /green:?/pay", "GET /pink_?/pay"] {
        assert_eq!(secrets.concealed_name(name), "GET /??/pay");
    }
    assert_eq!(secrets.concealed_name("GET /gree… #0a1b2c"), "GET /?… #0a1b2c");

    assert_eq!(secrets.concealed_name("GET /pink_?.json"), "GET /??.json");

    // Keep a word that no value follows, the end of a longer word, and a prefix as short as `a/`.
    for name in ["GET /blue/?", "GET /skyblue-?", "GET /blue-cart-?", "GET green:cart", "GET /data/?"] {
        assert_eq!(secrets.concealed_name(name), name);
    }
}
