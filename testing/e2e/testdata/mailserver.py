# Prints the mail that it gets: on port 25 from anyone, and on 587 (STARTTLS) and 465 (TLS) after a login.
# The arguments are its address, and the directory of its certificate.
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Debugging

address, directory = sys.argv[1:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(directory + "/cert.pem", directory + "/key.pem")


class Mailboxes(Debugging):
    async def handle_RCPT(self, server, session, envelope, recipient, options):
        if recipient.startswith("gone@"):
            return "550 no such mailbox"
        envelope.rcpt_tos.append(recipient)
        return "250 OK"


def serve(port, **options):
    Controller(Mailboxes(), hostname=address, port=port, server_hostname="mail", ready_timeout=60, **options).start()


def login(mechanism, user, password):
    return (user, password) == (b"me@example.com", b"SECRET/1")


serve(25)
serve(587, tls_context=tls, auth_required=True, auth_callback=login, auth_exclude_mechanism=["PLAIN"])
serve(465, ssl_context=tls, auth_required=True, auth_callback=login, auth_require_tls=False)
print("listening")
signal.pause()
