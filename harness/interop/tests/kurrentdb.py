"""Uses the Python client of KurrentDB against the server with the given URI."""
import sys, time
from kurrentdbclient import KurrentDBClient, NewEvent, NewEvents, StreamState
from kurrentdbclient.exceptions import KurrentDBClientError, NotFoundError, StreamIsDeletedError, WrongCurrentVersionError

def event(kind, data=b"{}"):
    return NewEvent(type=kind, data=data)

def raises(error, call):
    try:
        call()
    except error:
        return
    raise AssertionError(f"expected {error.__name__}")

deadline = time.time() + 30
while True:
    try:
        client = KurrentDBClient(sys.argv[1])
        client.append_to_stream("ready", current_version=StreamState.ANY, events=[event("Ready")])
        break
    except KurrentDBClientError:
        if time.time() > deadline:
            raise
        time.sleep(0.1)

first = [event("Placed"), event("Paid")]
position = client.append_to_stream("order-1", current_version=StreamState.NO_STREAM, events=first)
assert client.append_to_stream("order-1", current_version=StreamState.NO_STREAM, events=first) == position
raises(WrongCurrentVersionError, lambda: client.append_to_stream("order-1", current_version=0, events=[event("Sent")]))
client.append_event("order-1", current_version=1, event=event("Sent"))
assert [e.type for e in client.get_stream("order-1")] == ["Placed", "Paid", "Sent"]
assert [e.stream_position for e in client.get_stream("order-1", backwards=True, limit=2)] == [2, 1]
raises(NotFoundError, lambda: client.get_stream("order-2"))

# Its default filter leaves out the events of the store itself.
client.set_stream_metadata("order-1", metadata={"$maxCount": 2}, current_version=StreamState.NO_STREAM)
assert client.get_stream_metadata("order-1")[0] == {"$maxCount": 2}
assert [e.type for e in client.get_stream("order-1")] == ["Paid", "Sent"]
types = [e.type for e in client.read_all()]
assert types[-3:] == ["Placed", "Paid", "Sent"] and "$metadata" not in types
assert [e.type for e in client.read_all(backwards=True, limit=2)] == ["Sent", "Paid"]

subscription = client.subscribe_to_all(filter_include=["Paid", "Sent"])
seen = [next(subscription) for _ in range(2)]
assert [e.type for e in seen] == ["Paid", "Sent"]
subscription.stop()
subscription = client.subscribe_to_all(commit_position=seen[0].commit_position)
assert next(subscription).type == "Sent"
client.append_event("order-3", current_version=StreamState.NO_STREAM, event=event("Placed"))
assert next(subscription).stream_name == "order-3"
subscription.stop()

client.delete_stream("order-1", current_version=2)
raises(NotFoundError, lambda: client.get_stream("order-1"))
raises(NotFoundError, lambda: client.delete_stream("order-9", current_version=StreamState.ANY))
client.append_event("order-1", current_version=StreamState.NO_STREAM, event=event("Placed"))
client.tombstone_stream("order-1", current_version=StreamState.ANY)
raises(StreamIsDeletedError, lambda: client.append_to_stream("order-1", current_version=StreamState.ANY, events=[event("Placed"), event("Paid")]))
assert client.list_subscriptions() == []

# An order and its payment are written in one step, and a group shares the category.
client.enable_projection("$by_category")
client.create_subscription_to_stream(group_name="workers", stream_name="$ce-payment", resolve_links=True)
both = [NewEvents(stream, [event(kind)], StreamState.NO_STREAM) for stream, kind in [("order-4", "Placed"), ("payment-4", "Paid")]]
client.multi_append_to_stream(both)
with client.read_subscription_to_stream(group_name="workers", stream_name="$ce-payment") as worker:
    paid = next(worker)
    worker.ack(paid)
assert (paid.stream_name, paid.link.stream_position) == ("payment-4", 0)
assert [e.stream_name for e in client.read_index("ce-payment")] == ["payment-4"]
