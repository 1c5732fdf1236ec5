package wire

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	maxRequestBytes  = 128 << 20 // bytes: the certificates of tens of thousands of names
	maxResponseBytes = 8 << 20   // the counts of as many routes
	maxFiles         = 16
)

// The calls.
const (
	callSet       = "set"
	callListen    = "listen"
	callListeners = "listeners"
	callCounts    = "counts"
	callRetire    = "retire"
)

// message is a call or its answer. It travels as a length in four bytes, which carry its files, and that much JSON.
type message struct {
	Call   string     `json:",omitempty"`
	Error  string     `json:",omitempty"`
	Change *tableDiff `json:",omitempty"`
	Counts []Counts   `json:",omitempty"`
	Plain  uint       `json:",omitempty"` // so many of the files are plain listeners, and the others secure ones

	files []*os.File
}

func (m *message) setListeners(plain, secure []*os.File) {
	m.Plain, m.files = uint(len(plain)), slices.Concat(plain, secure)
}

func (m *message) listeners() (plain, secure []*os.File) {
	return m.files[:m.Plain:m.Plain], m.files[m.Plain:]
}

func (m *message) closeFiles() {
	for _, f := range m.files {
		f.Close()
	}
}

func (m *message) write(conn *net.UnixConn) error {
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}

	var fds []int
	for _, f := range m.files {
		// File.Fd would make the socket block, also in the processes that accept on it.
		if err := withFD(f, func(fd int) { fds = append(fds, fd) }); err != nil {
			return err
		}
	}

	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	if _, _, err := conn.WriteMsgUnix(binary.BigEndian.AppendUint32(nil, uint32(len(body))), rights, nil); err != nil {
		return err
	}
	_, err = conn.Write(body)
	return err
}

// readMessage returns the next message, if it has at most limit bytes and all its files are listeners. The caller closes those.
func readMessage(conn *net.UnixConn, limit uint32) (*message, error) {
	head, rights := make([]byte, 4), make([]byte, unix.CmsgSpace(4*maxFiles))
	n, rightsLen, flags, _, err := conn.ReadMsgUnix(head, rights)
	if err != nil {
		return nil, err
	}

	m := &message{files: parseFiles(rights[:rightsLen])}
	if flags&unix.MSG_CTRUNC != 0 || slices.ContainsFunc(m.files, func(f *os.File) bool { return !isTCPListener(f) }) {
		err = errors.New("the message carries other files than a few TCP listeners")
	} else if _, err = io.ReadFull(conn, head[n:]); err == nil {
		err = m.decode(conn, binary.BigEndian.Uint32(head), limit)
	}
	if err != nil {
		m.closeFiles()
		return nil, err
	}
	return m, nil
}

func (m *message) decode(r io.Reader, size, limit uint32) error {
	if size > limit {
		return fmt.Errorf("the message has %d bytes, more than %d", size, limit)
	}

	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	if err := json.Unmarshal(body, m); err != nil {
		return err
	}

	if m.Plain > uint(len(m.files)) {
		return errors.New("the message lacks its listeners")
	}
	if slices.ContainsFunc(m.Counts, func(c Counts) bool { return len(c.Latency) != len(LatencyBuckets)+1 }) {
		return errors.New("the message counts by other buckets")
	}
	return nil
}

// UnmarshalJSON bounds the memory that a list of Counts takes by the size of its text: each must at least name its route.
func (c *Counts) UnmarshalJSON(text []byte) error {
	type fields Counts
	if err := json.Unmarshal(text, (*fields)(c)); err != nil {
		return err
	}
	if c.Route == "" {
		return errors.New("counts without a route")
	}
	return nil
}

func parseFiles(rights []byte) []*os.File {
	var files []*os.File
	messages, _ := unix.ParseSocketControlMessage(rights) // the kernel has written them
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m)
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "listener"))
		}
	}
	return files
}

func isTCPListener(f *os.File) (ok bool) {
	_ = withFD(f, func(fd int) {
		accepts, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
		protocol, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL)
		ok = accepts == 1 && (protocol == unix.IPPROTO_TCP || protocol == unix.IPPROTO_MPTCP)
	})
	return ok
}

func withFD(f *os.File, use func(fd int)) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { use(int(fd)) })
}
