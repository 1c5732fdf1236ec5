package members_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api/server"
	"github.com/minictl/minictl/cmd/internal/api/server/systemrouter"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/testing/fields"
)

// swarmHost serves the swarm routes, and notes what they ask of package cluster.
type swarmHost struct {
	*lone
	systemrouter.Backend

	t     *testing.T
	host  *hosttest.Host
	asked []any
}

func newSwarmHost(t *testing.T, member bool) *swarmHost {
	t.Helper()
	h := hosttest.New(t, memstore.New(), "a")
	h.Cluster.Hosts = []cluster.Member{{Node: h.Cluster.Node, Voter: true}}
	if err := store.PutJSON(t.Context(), h.Cluster.Store(), nil, map[string]any{keyspace.NodePrefix + "a": h.Cluster.Node}); err != nil {
		t.Fatal(err)
	}

	s := &swarmHost{lone: &lone{h.Cluster, member}, t: t, host: h}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.View, cfg.Membership, cfg.Trust, cfg.Roles = s, s, s, s })
	return s
}

func (s *swarmHost) Init(ctx context.Context, o cluster.InitOptions) error {
	return s.Join(ctx, cluster.JoinOptions{InitOptions: o})
}

func (s *swarmHost) Join(_ context.Context, o cluster.JoinOptions) error {
	s.in, s.asked = true, append(s.asked, o.Advertise, o.DataPath, o.DataPathPort, o.Token, o.Remote, o.Availability)
	return nil
}

func (s *swarmHost) Check(cluster.NodeID, cluster.Role) error { return nil }

func (s *swarmHost) Set(_ context.Context, id cluster.NodeID, role cluster.Role) (bool, error) {
	s.asked = append(s.asked, id, role)
	return true, nil
}

func (s *swarmHost) RotateAuthority(context.Context) error {
	s.asked = append(s.asked, "rotate")
	return nil
}

func (s *swarmHost) Token(context.Context, cluster.Role, bool) (string, time.Time, error) {
	return "T", time.Time{}, nil
}
func (s *swarmHost) Authority(context.Context) (*x509.Certificate, error) { return nil, nil }
func (s *swarmHost) SwarmState(ctx context.Context) string                { return s.host.Members.SwarmState(ctx) }

func (s *swarmHost) post(path string, body any) fields.Outcome {
	ctx, ms := s.t.Context(), s.host.Members
	text, err := json.Marshal(body)
	if err != nil {
		s.t.Fatal(err)
	}

	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", path, bytes.NewReader(text))
	r.Header.Set("Content-Type", "application/json")
	server.New(server.Config{Log: slog.New(slog.DiscardHandler), System: s, Cluster: ms}).ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		return fields.Outcome{Err: errors.New(w.Body.String())}
	}

	view, err := object.ReadView(ctx, s.Store(), false)
	if err != nil {
		s.t.Fatal(err)
	}

	info := ms.SwarmInfo(ctx)
	node, err := ms.NodeInspect(ctx, "self")
	return fields.Outcome{Err: err, Warnings: info.Warnings, Effect: []any{
		s.asked, node.Spec, info.Cluster.Spec.Annotations, info.Cluster.DefaultAddrPool, info.Cluster.SubnetSize,
		view.Settings.History(), view.Settings.FailoverDelay(), view.Settings.Spec.TaskDefaults.LogDriver,
	}}
}

func settingsRules() fields.Rules {
	return fields.Rules{
		"SnapshotInterval":           {Warned: "--snapshot-interval"},
		"KeepOldSnapshots":           {Warned: "--max-snapshots"},
		"LogEntriesForSlowFollowers": {Warned: "LogEntriesForSlowFollowers"},
		"ElectionTick":               {Warned: "ElectionTick"},
		"HeartbeatTick":              {Warned: "HeartbeatTick"},
		"HeartbeatPeriod":            {Value: "20000000000"},
		"NodeCertExpiry":             {Refused: "--cert-expiry"},
		"ExternalCAs":                {Refused: "--external-ca"},
		"SigningCACert":              {Refused: "--ca-cert"},
		"SigningCAKey":               {Refused: "--ca-key"},
		"AutoLockManagers":           {Refused: "--autolock"},
		"LogDriver.Name":             {Refused: "log driver"},
		"LogDriver.Options":          {Value: `{"max-size": "1m"}`},
	}
}

func TestEveryFieldOfUpdates(t *testing.T) {
	fields.Walk(t, "", settingsRules(), func(spec *swarm.Spec) fields.Outcome {
		return newSwarmHost(t, true).post("/swarm/update?version=1", spec)
	})

	fields.Walk(t, `{"Role": "manager", "Availability": "active"}`, fields.Rules{
		"Name":         {Refused: "another name"},
		"Role":         {Value: `"worker"`},
		"Availability": {Value: `"drain"`},
	}, func(spec *swarm.NodeSpec) fields.Outcome {
		return newSwarmHost(t, true).post("/nodes/a/update?version=1", spec)
	})
}

func TestEveryFieldOfInitAndJoin(t *testing.T) {
	outside(t)
	netdrivertest.MustRun(t, "", "ip addr add 192.0.2.2/24 dev peer0")

	rules := fields.Rules{
		"ListenAddr":    {Value: `"0.0.0.0:3000"`},
		"AdvertiseAddr": {Value: `"eth0:3000"`},
		"DataPathAddr":  {Value: `"peer0"`},
		"Availability":  {Value: `"drain"`},
	}
	join := maps.Clone(rules)
	join["RemoteAddrs"] = fields.Rule{Value: `["192.0.2.9:3000"]`}
	fields.Walk(t, `{"AdvertiseAddr": "eth0", "JoinToken": "T", "RemoteAddrs": ["192.0.2.9"]}`, join,
		func(req *swarm.JoinRequest) fields.Outcome { return newSwarmHost(t, false).post("/swarm/join", req) })

	maps.Copy(rules, settingsRules())
	maps.Copy(rules, fields.Rules{
		"DataPathPort":    {Value: "4790"},
		"SubnetSize":      {Value: "26"},
		"ForceNewCluster": {Tested: "cmd/internal/api/server:ForceNewCluster"},
		"ForceRotate":     {Inert: "the counter's first value"},
	})
	fields.Walk(t, `{"AdvertiseAddr": "eth0"}`, rules,
		func(req *swarm.InitRequest) fields.Outcome { return newSwarmHost(t, false).post("/swarm/init", req) })
}

// Clients send back what they have read, with its version.
func TestSettingsRoundTrip(t *testing.T) {
	s := newSwarmHost(t, true)
	ctx, ms := t.Context(), s.host.Members

	for _, rotations := range []uint64{0, 1, 1} {
		was := ms.SwarmInfo(ctx).Cluster
		was.Spec.CAConfig.ForceRotate = rotations
		if err := ms.SwarmUpdate(ctx, was.Version.Index, was.Spec); err != nil {
			t.Fatal(err)
		}
		if err := ms.SwarmUpdate(ctx, was.Version.Index, was.Spec); err == nil {
			t.Errorf("version %d was taken twice", was.Version.Index)
		}

		if now := ms.SwarmInfo(ctx); len(now.Warnings) > 0 || now.Cluster.CreatedAt.IsZero() || len(s.asked) != int(rotations) {
			t.Errorf("after %d rotations: asked for %v; %q, %+v", rotations, s.asked, now.Warnings, now.Cluster)
		}
	}
}
