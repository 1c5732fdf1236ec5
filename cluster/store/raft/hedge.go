package raft

import (
	"errors"
	"time"

	hraft "github.com/hashicorp/raft"
)

// hedged is a transport that repeats a late heartbeat on another connection, and takes the first answer. That connection
// exists already: a heartbeat is late more often because a host is busy, and handshakes would make it busier.
//
// Raft sends one heartbeat at a time, and a lost packet stalls its connection for a round trip plus 200 ms, then for twice
// that. Between distant hosts, this can outlast a follower's timeout. Longer timeouts would slow every failover.
type hedged struct {
	*hraft.NetworkTransport
	copies *hraft.NetworkTransport
	spawn  func(func()) // starts a goroutine that the backend waits for
}

// AppendEntries implements raft.Transport.
func (t hedged) AppendEntries(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	if !isHeartbeat(req) {
		return t.NetworkTransport.AppendEntries(id, to, req, resp)
	}

	type answer struct {
		resp hraft.AppendEntriesResponse
		err  error
	}
	answers, heartbeat := make(chan answer, hedgedCopies), *req // the slower copies outlive this call

	late := time.NewTimer(hedgeAfter)
	defer late.Stop()

	for sent := 1; ; sent++ {
		t.spawn(func() {
			var a answer
			if sent == 1 {
				a.err = t.NetworkTransport.AppendEntries(id, to, &heartbeat, &a.resp)
			} else if t.copies.AppendEntries(id, to, &heartbeat, &a.resp) != nil {
				return // the first may yet be answered
			}
			answers <- a
		})
		if sent == hedgedCopies {
			late.Stop()
		}

		select {
		case a := <-answers:
			*resp = a.resp
			return a.err
		case <-late.C:
			late.Reset(hedgeAfter)
		}
	}
}

// Close implements raft.WithClose.
func (t hedged) Close() error { return errors.Join(t.NetworkTransport.Close(), t.copies.Close()) }

func isHeartbeat(req *hraft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0
}
