package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
)

// Operations of a Request.
const (
	// OpAttach turns the connection into the container's stdio.
	OpAttach = "attach"
	// OpPut stores the file descriptors sent along under Name, replacing older ones; none deletes.
	OpPut = "put"
	// OpGet answers with the descriptors stored under Name; they stay stored.
	OpGet = "get"
)

// maxLine bounds a request or reply; maxFDs is the kernel's limit per message (SCM_MAX_FD).
const (
	maxLine = 4096
	maxFDs  = 253
)

// Request is the first message on a connection.
type Request struct {
	Op   string `json:"op"`
	Name string `json:"name,omitempty"` // put, get
	FDs  int    `json:"fds,omitempty"`  // put: number of attached descriptors
	// attach: which streams the client wants.
	Stdin  bool `json:"stdin,omitempty"`
	Stdout bool `json:"stdout,omitempty"`
	Stderr bool `json:"stderr,omitempty"`
}

// Reply answers a Request.
type Reply struct {
	Error string `json:"error,omitempty"`
	// NotFound is set if nothing is stored under the name.
	NotFound bool `json:"not_found,omitempty"`
	FDs      int  `json:"fds,omitempty"` // get: number of attached descriptors
}

// parseRequest decodes and validates a request.
func parseRequest(line []byte) (Request, error) {
	var r Request
	if err := json.Unmarshal(line, &r); err != nil {
		return Request{}, fmt.Errorf("read request: %w", err)
	}
	switch {
	case r.Op != OpAttach && r.Op != OpPut && r.Op != OpGet:
		return Request{}, fmt.Errorf("read request: unknown operation %q", r.Op)
	case r.Op != OpAttach && (r.Name == "" || len(r.Name) > 255):
		return Request{}, fmt.Errorf("read request: %s needs a name of at most 255 bytes", r.Op)
	case r.FDs < 0 || r.FDs > maxFDs:
		return Request{}, fmt.Errorf("read request: %d descriptors, not 0 to %d", r.FDs, maxFDs)
	}
	return r, nil
}

// FDs are descriptors that are only kept and passed on, such as the sockets of a container's DNS resolver. They are not
// os.Files, because Go's poller would watch those, and every DNS query would wake the container's shim.
type FDs []int

// Close closes all of them.
func (fds FDs) Close() {
	for _, fd := range fds {
		_ = syscall.Close(fd)
	}
}

// fdsOf returns the descriptors of files, which are valid while those are open.
func fdsOf(files []*os.File) (fds FDs, err error) {
	for _, f := range files {
		// Not f.Fd: that makes the descriptor blocking, for its other owners too.
		raw, err := f.SyscallConn()
		if err != nil {
			return nil, err
		}
		if err := raw.Control(func(fd uintptr) { fds = append(fds, int(fd)) }); err != nil {
			return nil, err
		}
	}
	return fds, nil
}

// ReadRequest reads a connection's request, and nothing past it. The caller owns the returned descriptors.
func ReadRequest(c *net.UnixConn) (Request, FDs, error) {
	line, fds, err := readLine(c)
	if err != nil {
		return Request{}, nil, err
	}
	r, err := parseRequest(line)
	if err == nil && r.FDs != len(fds) {
		err = fmt.Errorf("read request: %d descriptors announced, %d came", r.FDs, len(fds))
	}
	if err != nil {
		fds.Close()
		return Request{}, nil, err
	}
	return r, fds, nil
}

// Send writes a request or reply as one message, with descriptors if any.
func Send(c *net.UnixConn, msg any, fds FDs) error {
	b, err := json.Marshal(msg)
	if err != nil {
		return err
	}

	var oob []byte
	if len(fds) > 0 {
		oob = syscall.UnixRights(fds...)
	}

	_, _, err = c.WriteMsgUnix(append(b, '\n'), oob, nil)
	return err
}

// readLine reads up to a newline, which ends a message of its own: the peer
// sends nothing more before it has our answer. The kernel never merges a
// message that carries descriptors with the following one.
func readLine(c *net.UnixConn) ([]byte, FDs, error) {
	var (
		line []byte
		fds  FDs
		buf  = make([]byte, maxLine)
		oob  = make([]byte, syscall.CmsgSpace(4*maxFDs)) // a descriptor takes four bytes
	)

	for !bytes.HasSuffix(line, []byte{'\n'}) {
		n, on, flags, _, err := c.ReadMsgUnix(buf, oob)
		more, perr := parseRights(oob[:on])
		fds = append(fds, more...)
		switch {
		case err != nil:
		case perr != nil:
			err = perr
		case n == 0:
			err = errors.New("connection closed before a whole line")
		case len(line)+n > maxLine:
			err = fmt.Errorf("line longer than %d bytes", maxLine)
		case flags&syscall.MSG_CTRUNC != 0:
			err = errors.New("descriptors were cut off")
		}
		if err != nil {
			fds.Close()
			return nil, nil, fmt.Errorf("read message: %w", err)
		}
		line = append(line, buf[:n]...)
	}
	return line, fds, nil
}

// parseRights takes the descriptors out of a control message.
func parseRights(oob []byte) (FDs, error) {
	if len(oob) == 0 {
		return nil, nil
	}

	msgs, err := syscall.ParseSocketControlMessage(oob)
	if err != nil {
		return nil, err
	}

	var fds FDs
	for _, m := range msgs {
		some, err := syscall.ParseUnixRights(&m)
		if err != nil {
			continue // another kind of message
		}
		for _, fd := range some {
			syscall.CloseOnExec(fd)
			fds = append(fds, fd)
		}
	}
	return fds, nil
}
