"""A client of etcd's API that uses gRPC's C core. See ../doc.go for its commands."""

import os
import signal
import sys
import threading
import time

import grpc

TIMEOUT = 20
ENDPOINTS, PASSWORD = sys.argv[1:]


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number, value):
    """Encodes a protobuf field that holds an integer or bytes."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def decode(message):
    """Returns the values of a protobuf message, as lists by field number."""
    fields, at = {}, 0

    def read_varint():
        nonlocal at
        n = shift = 0
        while True:
            byte = message[at]
            at += 1
            n |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return n

    while at < len(message):
        tag, value = read_varint(), read_varint()
        if tag & 7 == 2:
            value, at = message[at:at + value], at + value
        fields.setdefault(tag >> 3, []).append(value)
    return fields


def connect(endpoints):
    options = [("grpc.enable_http_proxy", 0), ("grpc.lb_policy_name", "round_robin")]
    return grpc.insecure_channel("ipv4:" + endpoints, options)


def log_in(channel):
    """Returns the metadata that authenticates a call."""
    if not PASSWORD:
        return []
    request = field(1, b"root") + field(2, PASSWORD.encode())
    response = channel.unary_unary("/etcdserverpb.Auth/Authenticate")(request, timeout=TIMEOUT)
    return [("token", decode(response)[2][0].decode())]


class Client:
    def __init__(self):
        self.channel = connect(ENDPOINTS)
        self.token = None
        self.version = 0  # of the last event
        self.next_revision = 1
        self.watch_error = None

    def call(self, method, request, metadata):
        send = self.channel.unary_unary("/etcdserverpb.KV/" + method)
        if self.token is not None:
            try:
                return send(request, metadata=self.token + metadata, timeout=TIMEOUT)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAUTHENTICATED:
                    raise
        self.token = log_in(self.channel)
        return send(request, metadata=self.token + metadata, timeout=TIMEOUT)

    def run_watch(self):
        while self.watch_error is None:
            # The request stream ends at once. Otherwise Traefik does not pass on the end of the
            # response stream, whatever the server.
            requests = iter([field(1, field(1, b"k") + field(3, self.next_revision))])
            try:
                watch = self.channel.stream_stream("/etcdserverpb.Watch/Watch")
                for response in watch(requests, metadata=log_in(self.channel)):
                    self.on_watch_response(decode(response))
            except grpc.RpcError:
                time.sleep(0.1)

    def on_watch_response(self, response):
        if 4 in response:
            self.watch_error = f"the watch was canceled: {response.get(6)}"
        for event in response.get(11, []):
            pair = decode(decode(event)[2][0])
            if pair[4][0] != self.version + 1:
                self.watch_error = f"version {pair[4][0]} follows {self.version}"
            self.version, self.next_revision = pair[4][0], pair[3][0] + 1

    def put(self, size):
        self.call("Put", field(1, b"k"), [("filler", "x" * size)] if size else [])

    def get(self):
        self.call("Range", field(1, b"k"), [])

    def watch(self, version):
        deadline = time.monotonic() + TIMEOUT
        while self.watch_error is None and self.version < version:
            if time.monotonic() > deadline:
                raise RuntimeError(f"the watch is at version {self.version} of {version}")
            time.sleep(0.05)
        if self.watch_error is not None:
            raise RuntimeError(self.watch_error)

    def snapshot(self):
        download = self.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")
        pieces = download(b"", metadata=log_in(self.channel))
        next(pieces)
        print("ok", flush=True)
        os.kill(os.getpid(), signal.SIGSTOP)
        for _ in pieces:
            pass


def main():
    client = Client()
    threading.Thread(target=client.run_watch, daemon=True).start()
    for line in sys.stdin:
        command, *arguments = line.split()
        try:
            getattr(client, command)(*map(int, arguments))
            print("ok", flush=True)
        except grpc.RpcError as error:
            print(error.code().name, repr(error.details()), flush=True)
        except RuntimeError as error:
            print(error, flush=True)


main()
