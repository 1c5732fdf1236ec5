package raft

import (
	"fmt"
	"testing"
)

func TestFollowersReadTheirOwnReplica(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f, leader, follower := leaderAndFollower(t)

		for i := range 50 {
			want := mustPut(t, leader, fmt.Sprint("a/", i), "1")
			if pairs, rev, err := f.host(follower).Range(t.Context(), "a/", true); err != nil || len(pairs) != i+1 || rev != want {
				t.Fatalf("%d pairs at %d, %v; want %d at %d", len(pairs), rev, err, i+1, want)
			}
		}
		if n := f.downloaded.Load(); n > 0 {
			t.Errorf("the leader sent %d pairs", n)
		}
	})
}

func TestReplicaThatLagsReadsTheLeaders(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f, leader, follower := leaderAndFollower(t)
		mustPut(t, leader, "a", "1")

		defer f.hold(follower)()
		want := mustPut(t, leader, "a", "2")

		pairs, rev, err := f.host(follower).followerRange(t.Context(), leader.node, "a")
		if err != nil || rev != want || string(pairs[0].Value) != "2" {
			t.Errorf("%v at %d, %v; want revision %d", pairs, rev, err, want)
		}
	})
}
