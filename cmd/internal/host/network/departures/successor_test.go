package departures

import (
	"log/slog"
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/netdriver/tcpabort"
)

func successorOf(r cluster.Owned) cluster.Owned {
	r.ID = "new"
	return r
}

// sendNotices plays the notices that are scheduled, and returns how many of them probe.
func sendNotices(p *peer) (probes int) {
	for !p.NotifyAt.IsZero() {
		if p.IsSuccessor {
			probes++
		}
		p.noteNotified(p.NotifyAt)
	}
	return probes
}

func TestSuccessorIsProbed(t *testing.T) {
	for name, records := range map[string]func(o *observer) []cluster.Owned{
		"on the same host":   func(o *observer) []cluster.Owned { return []cluster.Owned{successorOf(o.up)} },
		"not yet confirmed":  func(o *observer) []cluster.Owned { return []cluster.Owned{successorOf(o.awaited)} },
		"beside a lost host": func(o *observer) []cluster.Owned { return []cluster.Owned{o.givenUp, successorOf(o.up)} },
	} {
		o := newObserver()
		o.up.Address6, o.up.PrefixLen6 = netip.MustParseAddr("fd00::2"), 64
		o.see(o.up)
		onlyOwn := []netip.Addr{o.up.Address6}
		o.up.Address6 = netip.MustParseAddr("fd00::3")

		p := o.see(records(o)...)
		if !slices.Equal(p.Addresses, onlyOwn) || p.AbortAt.IsZero() {
			t.Errorf("%s: only the connections to the vacant address may be aborted: %+v", name, p)
		}
		if probes := sendNotices(o.peers["new"]); probes != len(notifyPauses) {
			t.Errorf("%s: %d probes", name, probes)
		}
	}
}

func TestProbesAreRepeatedAfterACut(t *testing.T) {
	o := newObserver()
	o.see(o.up)
	o.see(successorOf(o.up))
	o.see(successorOf(o.awaited))
	successor := o.peers["new"]
	sendNotices(successor)

	for _, want := range []int{len(notifyPauses), 0} {
		o.see(successorOf(o.up))
		if probes := sendNotices(successor); probes != want {
			t.Errorf("%d probes, want %d", probes, want)
		}
	}
}

func TestSuccessorEndsBeforeItsPredecessorReturns(t *testing.T) {
	o := newObserver()
	successor := successorOf(o.up)
	successor.Owner = "near"
	o.isUp["near"] = true
	o.see(successor)
	o.see(o.awaited)
	if p := o.peers["new"]; len(p.Addresses) == 0 || p.AbortAt.IsZero() {
		t.Errorf("its connections are left to a silent host: %+v", p)
	}
}

// overtakenSockets lets a successor start while it lists the connections.
type overtakenSockets struct {
	Sockets
	start func()
}

func (s overtakenSockets) Abort(_ string, _ []tcpabort.Peer, areVacant func() bool) ([]tcpabort.Connection, error) {
	s.start()
	if !areVacant() {
		return nil, tcpabort.ErrAddressTaken
	}
	return nil, nil
}

// observedRecords gives a Watcher the records of an observer.
type observedRecords struct {
	unusedRecords
	o *observer
}

type unusedRecords = Records

func (r observedRecords) Records(string) []cluster.Owned { return r.o.records }

func TestSuccessorStartsDuringTheSearch(t *testing.T) {
	o := newObserver()
	o.isUp["far"] = true
	o.see(o.up)
	p := o.see()

	sockets := overtakenSockets{start: func() { o.records = []cluster.Owned{successorOf(o.up)} }}
	w := New(Config{Log: slog.New(slog.DiscardHandler), Records: observedRecords{o: o}, Sockets: sockets})
	w.abort("", []sandbox{{path: "sandbox"}}, []*peer{p}, nil, p.AbortAt)

	o.see(o.records...)
	if sendNotices(o.peers["new"]) == 0 {
		t.Errorf("the connections are neither aborted nor probed: %+v", p)
	}
}
