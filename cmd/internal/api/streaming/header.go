package streaming

import (
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// writeHeader sends a response's header so that the client's read returns the header alone. docker-py reads the header
// through a buffer, but the stream directly from the socket, and so loses any output that arrived with the header.
//
// With TLS, a read ends with the record. On a unix socket it ends with the bytes that carry a descriptor (unix(7), "barrier"), which
// the kernel drops for a reader that asks for none. Plain TCP has no such mark.
func writeHeader(conn net.Conn, header []byte) error {
	if socket, ok := conn.(*net.UnixConn); ok {
		if null, err := os.Open(os.DevNull); err == nil {
			defer null.Close()

			// A client may refuse descriptors.
			if n, _, err := socket.WriteMsgUnix(header, unix.UnixRights(int(null.Fd())), nil); err == nil {
				header = header[n:]
			}
		}
	}

	if len(header) == 0 {
		return nil
	}
	_, err := conn.Write(header)
	return err
}
