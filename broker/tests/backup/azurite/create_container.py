"""Usage: create_container.py URL KEY. Creates `container` in Azurite's account `account`."""

import base64
import hmac
import sys
from email.utils import formatdate
from http.client import HTTPConnection

url, key = sys.argv[1:]
path = "/account/container"
headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
# Shared Key authorization signs eleven standard headers, which are all empty here.
lines = ["PUT", *[""] * 11, *map(":".join, headers.items()), f"/account{path}", "restype:container"]
signature = hmac.digest(base64.b64decode(key), "\n".join(lines).encode(), "sha256")
headers["Authorization"] = f"SharedKey account:{base64.b64encode(signature).decode()}"
connection = HTTPConnection(url.removeprefix("http://"))
connection.request("PUT", f"{path}?restype=container", headers=headers)
response = connection.getresponse()
assert response.status == 201, response.read()
