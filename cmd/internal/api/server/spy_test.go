package server

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"

	"github.com/moby/moby/api/types/network"
)

// spyBackend is every back end at once. It records each call, and returns zero values.
type spyBackend struct {
	swarmState string
	calls      []string
}

var errNoConnection = errors.New("the spy opens no connections")

// record notes a call with its arguments. The tests cancel each request beforehand, so only a detached context is live.
func (s *spyBackend) record(ctx context.Context, method string, args ...any) {
	if len(args) > 0 {
		text, _ := json.Marshal(args)
		method += string(text)
	}
	if ctx.Err() == nil {
		method += " detached"
	}
	s.calls = append(s.calls, method)
}

func (s *spyBackend) config() Config {
	return Config{
		Log:       slog.New(slog.DiscardHandler),
		Container: s, Exec: s, Network: s, Volume: s, Transfer: s, Image: s, Files: s, Registry: s, Build: s, System: s,
		Cluster: s, Remote: s, Service: s, Secret: s, Configs: s, Contents: s, Logs: s, Copies: s, Stacks: s, DeployImages: s,
		Edge: s, DNS: s, OneOff: s, Doctor: s, Overview: s, Alerts: s, Backups: s, Stats: s, Disk: s,
	}
}

func (s *spyBackend) SwarmState(context.Context) string      { return s.swarmState }
func (*spyBackend) Managers() []string                       { return []string{"host1"} }
func (*spyBackend) ContainerMAC(string) network.HardwareAddr { return nil }
func (*spyBackend) ContainerOnStandby(string) bool           { return false }
