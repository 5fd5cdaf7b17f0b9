"""HTTP/1.1 clients and Django on gunicorn, with the proxy between them. Usage: http_scenarios.py SCENARIO"""

import io
import os
import socket
import subprocess
import sys
import time
from http.client import HTTPConnection
from pathlib import Path

# Seconds. Only a request that hangs reaches it.
TIMEOUT = 30
MIB = 1 << 20


def start_server():
    """The socket listens before gunicorn starts, so early requests wait in its backlog."""
    with socket.create_server(("0.0.0.0", 9000)) as listener:
        options = [f"--bind=fd://{listener.fileno()}", "--threads=48", f"--pythonpath={Path(__file__).parent}"]
        command = [sys.executable, "-m", "gunicorn", *options, "django_app"]
        return subprocess.Popen(command, pass_fds=[listener.fileno()])


def request(method, key, body=None, headers=None):
    connection = HTTPConnection("localhost", timeout=TIMEOUT)
    connection.request(method, f"/bucket/{key}", body, headers or {})
    response = connection.getresponse()
    assert response.status == 200, f"{method} {key}: {response.status} {response.reason}"
    return response.read()


def assert_chunked_put_is_stored(size, trailer=False):
    data = os.urandom(size)
    chunks = [data[at : at + 50_000] for at in range(0, size, 50_000)]
    # http.client cannot send trailers, so the body is encoded here.
    body = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)
    body += b"0\r\nChecksum: 1\r\n\r\n" if trailer else b"0\r\n\r\n"
    request("PUT", size, body, {"Transfer-Encoding": "chunked"} | ({"Trailer": "Checksum"} if trailer else {}))
    stored = request("GET", size)
    assert stored == data, f"sent {size} bytes, stored {len(stored)}"


def chunked():
    for size in (10, MIB, MIB + 1, 20 * MIB):
        assert_chunked_put_is_stored(size)


def trailer():
    for size in (10, MIB + 1):
        assert_chunked_put_is_stored(size, trailer=True)


def queued_bytes():
    """Returns the bytes that were sent to port 80 and that the proxy has not read."""
    queues = subprocess.check_output(["ss", "-Htn", "state", "established", "( sport = :80 or dport = :80 )"], text=True)
    return sum(int(queue) for line in queues.splitlines() for queue in line.split()[:2])


def crowd():
    unfinished = [HTTPConnection("localhost", timeout=TIMEOUT) for _ in range(40)]
    for upload in unfinished:
        upload.request("PUT", "/bucket/never", bytes(1_000_000), {"Host": "other.test", "Content-Length": "1040000"})
    deadline = time.monotonic() + TIMEOUT
    while queued_bytes():
        assert time.monotonic() < deadline, "the proxy did not buffer the unfinished uploads"
        time.sleep(0.05)
    for size in (200_000, MIB, MIB + 1):
        assert_chunked_put_is_stored(size)


def s3():
    """boto3 sends `Expect: 100-continue` for every file object, even an empty one, and reuses the connection."""
    import boto3
    from botocore.config import Config

    # boto3 waits only a second for the 100 response, so the server must already be running.
    request("PUT", "first", b"")
    config = Config(read_timeout=TIMEOUT, retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
    session = boto3.Session(aws_access_key_id="test", aws_secret_access_key="test", region_name="us-east-1")
    client = session.client("s3", endpoint_url="http://localhost", config=config)
    objects = {"empty": b"", "small": b"data", "large": os.urandom(2 * MIB)}
    for key, data in objects.items():
        client.put_object(Bucket="bucket", Key=key, Body=io.BytesIO(data))
    for key, data in objects.items():
        assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == data, key


def git(*arguments, **variables):
    identity = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
    subprocess.run(["git", *identity, *arguments], env=os.environ | variables, check=True, timeout=TIMEOUT)


def push():
    """git chunks a pack that is larger than http.postBuffer, 1 MiB by default."""
    url, data, trace = "http://localhost/git/remote.git", os.urandom(3 * MIB), Path("trace").absolute()
    git("init", "--initial-branch=main", "--bare", "remote.git")
    git("init", "--initial-branch=main", "local")
    Path("local/data").write_bytes(data)
    git("-C", "local", "add", "data")
    git("-C", "local", "commit", "--message=Add data")
    git("-C", "local", "push", url, "main", GIT_TRACE_CURL=str(trace), GIT_TRACE_CURL_NO_DATA="1")
    assert "Send header: Transfer-Encoding: chunked" in trace.read_text(), "the push was not chunked"
    git("clone", url, "clone")
    assert Path("clone/data").read_bytes() == data


if __name__ == "__main__":
    with start_server() as backend:
        try:
            globals()[sys.argv[1]]()
        finally:
            backend.terminate()
