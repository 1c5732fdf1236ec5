package raft

import (
	"testing"
	"time"
)

// beat is raft's longest pause between heartbeats.
const beat = HeartbeatTimeout / 5

// watchSilence lets time pass, and returns the longest that a host has not heard from its leader. It must never doubt that one.
func watchSilence(t *testing.T, b *Backend, d time.Duration) (longest time.Duration) {
	t.Helper()
	changed := b.leaderChanged()

	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
		if longest = max(longest, time.Since(b.LastContact())); b.LeaderState() != LeaderReachable {
			t.Fatalf("%s doubts its leader after %v", b.node, longest)
		}
	}

	select {
	case <-changed:
		t.Errorf("%s has lost its leader", b.node)
	default:
	}
	return longest
}

func TestOnlySparesHearRarely(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFabric(t)
		f.grow(7, MaxVoters)
		<-time.After(spareBeat)

		for id, spare := range map[string]bool{"n2": false, "n6": true, "n7": true} {
			if got := watchSilence(t, f.host(id), time.Minute); got > spareBeat || got > beat != spare {
				t.Errorf("%s has heard nothing for %v", id, got)
			}
		}
	})
}

func TestFormerSpareHearsAtOnce(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *Backend) error{
		"promoted":   func(t *testing.T, leader *Backend) error { return leader.Promote(t.Context(), "n6") },
		"among five": func(t *testing.T, leader *Backend) error { return leader.RemoveNode(t.Context(), "n5") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newCluster(t, 6, MaxVoters)
				<-time.After(10 * time.Second)

				if err := change(t, f.leader()); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Millisecond)

				if got := watchSilence(t, f.host("n6"), 10*time.Second); got > beat {
					t.Errorf("it has heard nothing for %v", got)
				}
			})
		})
	}
}

func TestSpareGivesUpASilentLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newCluster(t, 6, MaxVoters)
		<-time.After(10 * time.Second)
		spare := f.host("n6")

		changed := spare.leaderChanged()
		f.isolate("n6", true)
		select {
		case <-changed:
		case <-time.After(3 * HeartbeatTimeout):
		}
		if state := spare.LeaderState(); state != LeaderNone {
			t.Fatalf("state %d, %v after its last contact", state, time.Since(spare.LastContact()))
		}

		f.isolate("n6", false)
		eventually(t, "it follows again", func() bool { return spare.LeaderState() == LeaderReachable })
	})
}
