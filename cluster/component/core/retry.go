package core

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// OperationTimeout bounds an operation that depends on other hosts. It outlasts an election.
	OperationTimeout = LongLeaderWait
	// CallTimeout bounds a background call to a member.
	CallTimeout = 2 * time.Second
	// RetryInterval is the pause before a failed step of an operation is retried.
	RetryInterval = 200 * time.Millisecond
)

// How long to wait for a silent leader, which may only be busy.
const (
	// ShortLeaderWait is for callers that have a fallback.
	ShortLeaderWait = 1500 * time.Millisecond
	// LongLeaderWait is for callers that have none. It leaves the next leader a second to answer.
	LongLeaderWait = raft.SlowFailover + time.Second
)

// Retry repeats try while it fails with a transient error. Once ctx has ended, Retry returns the last error of try.
func Retry(ctx context.Context, isTransient func(error) bool, try func() error) error {
	for {
		err := try()
		if err == nil || !isTransient(err) {
			return err
		}
		if !wait.Sleep(ctx, RetryInterval) {
			return err
		}
	}
}

// EverySecond calls try once a second until try reports done or ctx ends. The first call comes after one second.
func EverySecond(ctx context.Context, try func() (done bool)) {
	for range wait.Every(ctx, time.Second) {
		if try() {
			return
		}
	}
}
