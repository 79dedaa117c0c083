"""Uses packages for Redis against the servers with the given addresses: one is a server, several are a cluster."""
import io, sys
import django.conf, django.core.cache, flask, flask_caching, flask_limiter, flask_session
import redis, requests, requests_cache, urllib3

addresses = sys.argv[1]
is_cluster = "," in addresses
url = "redis://" + addresses.split(",")[0]

def connect(database):
    return redis.RedisCluster.from_url(url) if is_cluster else redis.Redis.from_url(f"{url}/{database}")

def use_django_redis():
    django.conf.settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{url}/1"}})
    cache = django.core.cache.cache
    cache.set_many({"user:1": [1], "user:2": [2], "visits": 1}, timeout=600)
    assert cache.get_many(["user:1", "none"]) == {"user:1": [1]} and not cache.add("visits", 9)
    assert cache.incr("visits", 2) == 3 and 0 < cache.ttl("visits") <= 600
    assert cache.delete_pattern("user:*") == 2 and cache.keys("*") == ["visits"]
    with cache.lock("job", timeout=600):
        assert not cache.lock("job").acquire(blocking=False)
    cache.clear()
    assert cache.get("visits") is None

def use_flask_caching():
    one = {"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": f"{url}/2"}
    several = {"CACHE_TYPE": "RedisClusterCache", "CACHE_REDIS_CLUSTER": addresses}
    app, numbers = flask.Flask("caching"), iter("123")
    cache = flask_caching.Cache(app, config=several if is_cluster else one)
    app.get("/")(cache.cached()(lambda: next(numbers)))
    assert [app.test_client().get("/").text for _ in range(2)] == ["1", "1"]
    cache.set_many({"{a}1": 1, "{a}2": [2]})
    assert cache.get_many("{a}1", "{a}2") == [1, [2]]
    cache.clear()
    # It clears only one node of a cluster, also with Redis.
    assert is_cluster or (cache.get("{a}1") is None and app.test_client().get("/").text == "2")

def use_flask_session():
    app, client = flask.Flask("session"), connect(3)
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=client)
    flask_session.Session(app)
    app.get("/in/<name>", endpoint="in")(lambda name: flask.session.setdefault("name", name))
    app.get("/out", endpoint="out")(lambda: flask.session.clear() or "")
    browser = app.test_client()
    assert browser.get("/in/ada").text == browser.get("/in/bob").text == "ada"
    assert [client.ttl(key) > 0 for key in client.keys("session:*")] == [True]
    assert browser.get("/out").status_code == 200 and client.keys("session:*") == []

def use_flask_limiter(strategy):
    app, storage = flask.Flask("limiter"), f"redis+cluster://{addresses}" if is_cluster else f"{url}/4"
    limiter = flask_limiter.Limiter(lambda: strategy, app=app, storage_uri=storage, strategy=strategy, headers_enabled=True)
    app.get("/")(limiter.limit("2/hour")(lambda: "hello"))
    browser = app.test_client()
    assert [browser.get("/").status_code for _ in range(3)] == [200, 200, 429]
    limiter.reset()
    assert browser.get("/").headers["X-RateLimit-Remaining"] == "1"

def use_lock():
    client = connect(5)
    first, second = client.lock("job", timeout=600), client.lock("job", timeout=600)
    assert first.acquire(blocking=False) and not second.acquire(blocking=False)
    assert first.extend(600) and client.ttl("job") > 600
    assert first.reacquire() and client.ttl("job") <= 600
    first.release()
    with second:
        assert second.owned() and not first.owned()

def use_requests_cache():
    class Site(requests.adapters.HTTPAdapter):
        def send(self, request, **_):
            raw = urllib3.HTTPResponse(io.BytesIO(b"hello"), status=200, preload_content=False, request_url=request.url)
            return self.build_response(request, raw)
    session = requests_cache.CachedSession(backend=requests_cache.RedisCache(connection=connect(6)), expire_after=600)
    session.mount("http://", Site())
    assert [session.get("http://site.invalid/").from_cache for _ in range(2)] == [False, True]
    assert [response.text for response in session.cache.filter()] == ["hello"]
    session.cache.redirects["old"] = "new"  # a hash
    assert dict(session.cache.redirects.items()) == {"old": "new"}
    session.cache.clear()
    assert len(session.cache.responses) == len(session.cache.redirects) == 0

connect(0).set("unrelated", 1)
use_flask_caching()
for strategy in ["fixed-window", "moving-window"]:
    use_flask_limiter(strategy)
use_lock()
# These packages do not support clusters.
if not is_cluster:
    use_django_redis()
    use_flask_session()
    use_requests_cache()
assert connect(0).get("unrelated") == b"1", "a package clears only its own keys or database"
