package mux

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// stalled is a connection whose other end reads nothing.
type stalled struct{ net.Conn }

func (s stalled) NetConn() net.Conn { return s.Conn }

func TestAStalledConnectionHoldsUpNoCaller(t *testing.T) {
	for how, giveUp := range map[string]func(*Stream){
		"deadline": func(s *Stream) { s.SetDeadline(time.Now().Add(time.Second)) },
		"close":    func(s *Stream) { time.AfterFunc(time.Second, func() { s.Close() }) },
	} {
		synctest.Test(t, func(t *testing.T) {
			near, _ := net.Pipe()
			session, err := New(stalled{near}, Config{Dialled: true, MaxStreams: 1, Window: 256 << 10})
			if err != nil {
				t.Fatal(err)
			}
			defer session.Close()

			s, err := session.Open(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			began := time.Now()
			giveUp(s)
			if _, err := s.Write(make([]byte, 1<<20)); err == nil || time.Since(began) != time.Second {
				t.Errorf("%s: after %v: %v", how, time.Since(began), err)
			}
		})
	}
}

func TestAnOpenStreamTakesItsWholeWindowUnread(t *testing.T) {
	const window = 1 << 20
	for startsOpen, want := range map[bool]int{false: 256 << 10, true: window} {
		synctest.Test(t, func(t *testing.T) {
			start := func(conn net.Conn, dialled bool) *Session {
				session, err := New(stalled{conn}, Config{Dialled: dialled, MaxStreams: 1, Window: window, StartsOpen: startsOpen})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { session.Close() })
				return session
			}
			near, far := net.Pipe()
			sender, receiver := start(near, true), start(far, false)

			s, err := sender.Open(t.Context())
			if err == nil {
				_, err = receiver.Accept()
			}
			if err != nil {
				t.Fatal(err)
			}

			s.SetDeadline(time.Now().Add(time.Second))
			if sent, _ := s.Write(make([]byte, 2*window)); sent != want {
				t.Errorf("StartsOpen is %t: sent %d bytes, want %d", startsOpen, sent, want)
			}
		})
	}
}
