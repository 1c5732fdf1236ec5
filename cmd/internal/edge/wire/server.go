package wire

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// Proxy is what a Client's calls reach, one at a time. Those say what each does.
type Proxy interface {
	// Set may keep the table, and must not change it.
	Set(Table)
	// Listen must not keep the files, and the result of Listeners is closed for it.
	Listen(plain, secure []*os.File) error
	Listeners() (plain, secure []*os.File, err error)
	Counts() []Counts
	Retire()
}

// Serve answers the clients of l until it is closed, and the call that is under way then.
func Serve(l *net.UnixListener, p Proxy) error {
	s := &server{proxy: p}
	for serial := 1; ; serial++ {
		conn, err := l.AcceptUnix()
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			return err
		}
		go s.serveSession(&session{conn: conn, serial: serial})
	}
}

type server struct {
	proxy Proxy

	mu          sync.Mutex // held from a call to its answer
	tableSerial int        // the serial of the session that has set the table
}

// session is one client's connection.
type session struct {
	conn   *net.UnixConn
	serial int
	table  Table
}

func (s *server) serveSession(from *session) {
	defer from.conn.Close()
	for {
		m, err := readMessage(from.conn, maxRequestBytes)
		if err != nil || s.respond(from, m) != nil {
			return
		}
	}
}

func (s *server) respond(from *session, m *message) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	answer := &message{}
	defer answer.closeFiles()
	if err := s.dispatch(from, m, answer); err != nil {
		answer.Error = err.Error()
	}
	m.closeFiles()

	// A daemon that has stopped reading must not keep out the next.
	_ = from.conn.SetWriteDeadline(time.Now().Add(5 * time.Second))
	return answer.write(from.conn)
}

func (s *server) dispatch(from *session, m, answer *message) error {
	switch {
	case m.Call == callSet && m.Change != nil:
		// A call that its client has given up may arrive after the one that replaces it.
		if from.serial < s.tableSerial {
			return errors.New("a later connection has set the table")
		}
		s.tableSerial, from.table = from.serial, m.Change.apply(from.table)
		s.proxy.Set(from.table)
	case m.Call == callListen:
		return s.proxy.Listen(m.listeners())
	case m.Call == callListeners:
		plain, secure, err := s.proxy.Listeners()
		answer.setListeners(plain, secure)
		return err
	case m.Call == callCounts:
		answer.Counts = s.proxy.Counts()
	case m.Call == callRetire:
		s.proxy.Retire()
	default:
		return fmt.Errorf("unknown call %q", m.Call)
	}
	return nil
}
