//! Tests of the sandbox's limits. The server's tests compare script results with Redis.

use super::*;

/// A test host that replies to each command with its word count. The field is the number of `may_go_on` calls
/// left before the host aborts the script.
struct Counting(u32);

impl Host for Counting {
    fn call(&mut self, words: &[&[u8]], _: bool, out: &mut Vec<u8>) {
        reply::integer(out, words.len().try_into().unwrap());
    }

    fn may_go_on(&mut self) -> Result<(), &'static str> {
        self.0 = self.0.checked_sub(1).ok_or("ERR ended")?;
        Ok(())
    }

    fn log(&mut self, _: &str) {}
}

/// Lua code that builds a small, sparse table `t` for which `#t` is 2^28. It first creates free hash slots,
/// so that Lua doesn't move the integer keys to an array.
const HOLES: &str =
    "local t = {} for i = 1, 60 do t['k' .. i] = 1 end t.k0, t.k61, t.k62, t.k63, t.k64 = 1, 1, 1, 1, 1
    for i = 0, 28 do t[2 ^ i] = 1 end assert(#t == 2 ^ 28)";

fn run(scripts: &mut Scripts, text: &str) -> String {
    run_for(scripts, text, 200_000)
}

/// Runs a script, aborting it after `max_checks` calls to `may_go_on`.
fn run_for(scripts: &mut Scripts, text: &str, max_checks: u32) -> String {
    let mut out = Vec::new();
    match scripts.load(text.as_bytes(), false) {
        Ok(script) => scripts.run(&script, [&[], &[]], &mut Counting(max_checks), false, &mut out),
        Err(why) => return why,
    }
    String::from_utf8(out).unwrap()
}

#[test]
fn script_harms_neither_the_server_nor_the_next_script() {
    let scripts = &mut Scripts::new(1);
    let endless = "function() while true do end end";
    for (script, expected) in [
        ("return io", "nonexistent global variable 'io'"),
        ("return os.execute('true')", "attempt to call field 'execute'"),
        ("local _, shown = pairs(string) shown.len = nil", "readonly"),
        ("rawget(_G, 'redis').call = nil", "readonly"),
        (
            "local text = '\\27Lua' return select(2, load(function() local t = text text = nil return t end))",
            "binary chunk",
        ),
        ("table.insert({}, -2^31 + 1, 1)", "out of bounds"),
        (&format!("{HOLES} table.insert(t, 1, 1)"), "out of bounds"),
        (&format!("{HOLES} table.remove(t, 1)"), "out of bounds"),
        ("return #string.rep('', 2^31 - 1)", ":0"),
        ("return loadstring('return loadfile')()", "nonexistent global variable 'loadfile'"),
        ("return select(2, loadstring('\\27Lua'))", "binary chunk"),
        ("\x1bLua", "Error compiling"),
        ("redis.call = nil", "readonly"),
        ("rawset(_G, 'redis', 1)", "readonly"),
        ("getmetatable('').__index.len = nil", "attempt to index"),
        (&format!("while true do pcall({endless}) end"), "ended"),
        (&format!("xpcall({endless}, {endless})"), "ended"),
        (&format!("while true do coroutine.resume(coroutine.create({endless})) end"), "ended"),
        (&format!("error(setmetatable({{}}, {{__tostring = {endless}}}))"), "unknown error"),
        ("local s = 'x' while true do s = s .. s end", "not enough memory"),
        ("getmetatable(_G).__index = {}", "readonly"),
        ("redis.call('a') local s = 'x' while true do s = s .. s end", "not enough memory"),
        ("local function f() return 1 + f() end return f()", "stack overflow"),
        ("local t = {} t[1] = t return t", "nested too deeply"),
        ("local t = {} t.a = t return cjson.encode(t)", "excessive nesting"),
        ("return {unpack({1}, -2, 2147483647)}", "too many results"),
        ("return ('a'):rep(500000):find(('a?'):rep(500000))", "too complex"),
        ("local t = {} for i = 1, 7900 do t[i] = 'k' .. i end return redis.call(unpack(t))", ":7900"),
        ("local t = {} for i = 1, 7995 do t[i] = 'k' .. i end return redis.call(unpack(t))", "\r\n"),
        ("coroutine.yield()", "yield"),
    ] {
        let reply = run(scripts, script);
        assert!(reply.contains(expected), "{script}: {reply}");
        assert_eq!(run(scripts, "return redis.call('a', ('b'):len())"), ":2\r\n", "after {script}");
    }
}

#[test]
fn json_keeps_bytes_that_are_not_utf8() {
    let script = r"local text = '\255\195\169' return cjson.decode(cjson.encode({a = text})).a == text";
    assert_eq!(run(&mut Scripts::new(1), script), ":1\r\n");
}

#[test]
fn only_loaded_scripts_stay_for_ever() {
    let mut scripts = Scripts::new(1);
    let shas: Vec<String> = (0..1000)
        .map(|n| scripts.load(format!("return {n}").as_bytes(), n == 0).unwrap().sha.clone())
        .collect();
    assert_eq!([0, 1, 999].map(|n| scripts.get(shas[n].as_bytes()).is_some()), [true, false, true]);
    assert_eq!(scripts.count(), 1 + CACHE_LIMITS.0);
    assert_eq!(scripts.by_text.len(), CACHE_LIMITS.0, "script sources are evicted");
}

/// The instruction hook alone can't abort these scripts, because they spend their time in library functions
/// or in very short coroutines.
#[test]
fn slow_library_function_is_ended() {
    let scripts = &mut Scripts::new(1);
    let slow = "('1,'):rep(300), '(.-),(.-),(.-),(.-),(.-),(.-);'";
    for script in [
        &format!("string.match({slow})"),
        &format!("string.find({slow})"),
        &format!("string.gmatch({slow})()"),
        &format!("string.gfind({slow})()"),
        &format!("string.gsub({slow}, '')"),
        &format!("string.gsub({slow}, {{}})"),
        &format!("pcall(string.match, {slow})"),
        "return ('a'):rep(40):match(('a?'):rep(40) .. ('a'):rep(40) .. 'b')",
        "return ('('):rep(9000):find('%b()')",
        "return ('a'):rep(9000):find('(a*)%1b')",
        "return ('a'):rep(9000):gsub('', ('%0'):rep(4000))",
        "cjson.encode(('a'):rep(3000000))",
        "cjson.decode('[' .. ('1,'):rep(1000) .. '1]')",
        "local t = {} for i = 1, 12 do t = {t, t} end cjson.encode(t)",
        "local t = {} for i = 1, 12 do t = {t, t} end return t",
        "loadstring(('x = 1 '):rep(100000))",
        "table.foreachi({('a'):rep(7000):byte(1, -1)}, math.randomseed)",
        "local t = {} for i = 1, 12 do t = {[t] = table.foreach, [{[t] = table.foreach}] = table.foreach} end
            table.foreach(t, table.foreach)",
        "local wrap, f = coroutine.wrap, function() end
            for i = 1, 12 do local g = f f = function() wrap(g)() wrap(g)() end end f()",
        "table.sort({('a'):rep(7000):byte(1, -1)})",
    ] {
        let reply = run_for(scripts, script, 20);
        assert!(reply.starts_with("-ERR ended"), "{script}: {reply}");
    }
}

/// The time limit must be checked within 20 iterations, because each of these statements can take 100 ms on a
/// large string or table.
#[test]
fn loop_is_ended_within_a_few_rounds() {
    let scripts = &mut Scripts::new(1);
    for round in ["s = s .. 'b'", "local _ = s < s", "s:sub(2)", "tonumber(s)", "table.maxn(t)", "next(t)"] {
        let script = format!("local s, t = 'a', {{}} for i = 1, 20 do {round} end");
        let reply = run_for(scripts, &script, 0);
        assert!(reply.starts_with("-ERR ended"), "{script}: {reply}");
    }
}

#[test]
fn every_instruction_is_checked_after_a_slow_one() {
    /// A host that logs slowly and counts calls to `may_go_on`.
    struct Slow(u32);

    impl Host for Slow {
        fn call(&mut self, _: &[&[u8]], _: bool, _: &mut Vec<u8>) {}

        fn may_go_on(&mut self) -> Result<(), &'static str> {
            self.0 += 1;
            Ok(())
        }

        fn log(&mut self, _: &str) {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    let body = "redis.log(redis.LOG_WARNING, 'slow') for i = 1, 500 do end";
    for text in [body, &format!("coroutine.wrap(function() {body} end)()")] {
        let (mut scripts, mut host) = (Scripts::new(1), Slow(0));
        let script = scripts.load(text.as_bytes(), false).unwrap();
        scripts.run(&script, [&[], &[]], &mut host, false, &mut Vec::new());
        assert!(host.0 > 400, "{text}: {} questions", host.0);
    }
}

/// Compares our pattern matcher with Lua's own, by running the same script in the sandbox and in a plain
/// interpreter.
#[test]
fn patterns_match_as_in_lua() {
    let script = include_str!("random_patterns.lua");
    let expected: String = Lua::new().load(script).eval().unwrap();
    let reply = run_for(&mut Scripts::new(1), script, u32::MAX);
    let (_, found) = reply.trim_end().split_once("\r\n").expect(&reply);
    for (found, expected) in found.lines().zip(expected.lines()) {
        assert_eq!(found, expected);
    }
    assert_eq!(found.len(), expected.len());
}

#[test]
fn scripts_have_what_redis_gives_them() {
    let scripts = &mut Scripts::new(1);
    for condition in [
        "redis.REDIS_VERSION_NUM == 0x070400 and redis.REDIS_VERSION == '7.4.0'",
        "redis.set_repl(redis.REPL_ALL) == nil and not pcall(redis.set_repl, 4)",
        "redis.acl_check_cmd('get', 'a') and not pcall(redis.acl_check_cmd, 'nothing')",
        "redis.breakpoint() == false and os.clock() >= 0 and gcinfo() > 0",
        "redis.log(redis.LOG_WARNING, 'a', 1, true) == nil and not pcall(redis.log, redis.LOG_DEBUG)",
        "rawget(_G, 'cjson') == cjson and rawget(_G, 'nothing') == nil and next(string) ~= nil",
        "select(2, xpcall(function() redis.call() end, function(e) return e.err end)):find('^ERR') == 1",
        "select(2, pcall(redis.call)):find('^ERR') == 1",
        "loadstring(('local _ = 1 '):rep(150) .. 'return 7')() == 7 and loadstring('(') == nil",
        "table.remove({4, 5}) == 5 and table.remove({4, 5}, 1) == 4 and select('#', table.remove({})) == 0",
        "table.foreach({a = 1}, function(key, value) return key .. value end) == 'a1'",
        "load(('return 7'):gmatch('.'))() == 7",
        r#"cjson.decode('\t["a\tb\n", "\\"\t"]\n')[2] == '"\t'"#,
        r#"not pcall(cjson.decode, '"a\\\t"')"#,
        "select(2, pcall(string.gsub, 'a', 'a', function() error({code = 5}) end)).code == 5",
    ] {
        assert_eq!(run(scripts, &format!("return {condition}")), ":1\r\n", "{condition}");
    }
}

#[test]
fn verbatim_string_has_its_format_only_in_resp3() {
    let mut scripts = Scripts::new(1);
    let script = scripts.load(b"return {verbatim_string = {format = 'md', string = 'hi'}}", false).unwrap();
    for (speaks_resp3, expected) in [(false, "$2\r\nhi\r\n"), (true, "=6\r\nmd :hi\r\n")] {
        let mut out = Vec::new();
        scripts.run(&script, [&[], &[]], &mut Counting(1000), speaks_resp3, &mut out);
        assert_eq!(out, expected.as_bytes());
    }
}

#[test]
fn json_keeps_numbers() {
    let script = "local changed = 0
        for i = 1, 1000 do
            local time = 1700000000 + i / 1234.567
            if cjson.decode(string.format('%.17g', time)) ~= time then changed = changed + 1 end
        end
        return changed";
    assert_eq!(run(&mut Scripts::new(1), script), ":0\r\n");
}
