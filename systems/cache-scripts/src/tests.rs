//! The limits of the sandbox. What scripts return is compared with Redis in the tests of the server.

use super::*;

/// Answers a command with its number of words, and ends a script after so many questions.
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

fn run(scripts: &mut Scripts, text: &str) -> String {
    let mut out = Vec::new();
    match scripts.load(text.as_bytes(), false) {
        Ok(script) => scripts.run(&script, [&[], &[]], &mut Counting(100), false, &mut out),
        Err(why) => return why,
    }
    String::from_utf8(out).unwrap()
}

#[test]
fn script_harms_neither_the_server_nor_the_next_script() {
    let scripts = &mut Scripts::new(1);
    let endless = "function() while true do end end";
    for (script, expected) in [
        ("return os", "nonexistent global variable 'os'"),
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
    assert_eq!(scripts.count(), 1 + MOST_KEPT.0);
    assert_eq!(scripts.by_text.len(), MOST_KEPT.0, "their texts do not stay");
}
