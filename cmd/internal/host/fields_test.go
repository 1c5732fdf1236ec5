package host_test

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/testing/fields"
)

const e2e = "testing/e2e:"

func TestEveryFieldOfNetworks(t *testing.T) {
	fields.Walk(t, `{"Name": "n", "Driver": "overlay"}`, fields.Rules{
		"Driver":      {Tested: e2e + `"-d", "overlay"`},
		"Scope":       {Refused: "--scope"},
		"EnableIPv4":  {Value: "false", Refused: "IPv4 or IPv6"},
		"Attachable":  {Inert: "every network is"},
		"Ingress":     {Refused: "--ingress"},
		"ConfigFrom":  {Refused: "configuration network"},
		"IPAM.Driver": {Value: `"null"`, Refused: "--ipam-driver"},
		"IPAM.Config": {With: `{"Config": [{"Subnet": "192.0.2.0/24"}]}`},
		"IPRange":     {Value: `"192.0.2.128/25"`},
	}, func(req *network.CreateRequest) fields.Outcome {
		ns := hosttest.New(t, memstore.New(), "host1").Networks
		r, err := ns.NetworkCreate(t.Context(), *req)
		if err != nil {
			return fields.Outcome{Err: err}
		}

		n, err := ns.Reader.NetworkInspect(t.Context(), r.ID, "", false)
		n.ID, n.Created = "", time.Time{}
		return fields.Outcome{Err: err, Effect: n.Network}
	})
}

func TestEveryFieldOfVolumes(t *testing.T) {
	fields.Walk(t, `{"Name": "data"}`, fields.Rules{
		"Driver":            {Refused: "volume plugin xx"},
		"DriverOpts":        {Tested: e2e + "TestVolumeOptions"},
		"ClusterVolumeSpec": {Refused: "cluster volume"},
	}, func(req *volume.CreateRequest) fields.Outcome {
		h := hosttest.New(t, memstore.New(), "host1")
		vols := volumes.New(volumes.Config{Events: eventlog.New(), State: h.State, Dir: t.TempDir()})
		v, err := vols.Commands.VolumeCreate(t.Context(), *req)
		return fields.Outcome{Err: err, Effect: []any{v.Name, v.Labels}}
	})
}

// These take effect only in a running container, so each must name its test.
func TestEveryFieldOfEndpointsAndExecs(t *testing.T) {
	const output = "output only, as in docker"
	fields.Walk(t, "", fields.Rules{
		"Links":               {Tested: e2e + "TestLinks"},
		"Aliases":             {Tested: e2e + "--network-alias"},
		"MacAddress":          {Tested: e2e + "--mac-address"},
		"DriverOpts":          {Tested: "cmd/internal/host/network/endpoints:optionIfname"},
		"GwPriority":          {Tested: "cmd/internal/host/network/endpoints:GwPriority"},
		"NetworkID":           {Inert: output},
		"EndpointID":          {Inert: output},
		"Gateway":             {Inert: output},
		"IPAddress":           {Inert: output},
		"IPPrefixLen":         {Inert: output},
		"IPv6Gateway":         {Inert: output},
		"GlobalIPv6Address":   {Inert: output},
		"GlobalIPv6PrefixLen": {Inert: output},
		"DNSNames":            {Inert: output},
		"IPv4Address":         {Tested: e2e + "TestStaticAddress"},
		"IPv6Address":         {Tested: e2e + "--ip6"},
		"LinkLocalIPs":        {Tested: e2e + "--link-local-ip"},
	}, func(*network.EndpointSettings) fields.Outcome { return fields.Outcome{} })

	fields.Walk(t, "", fields.Rules{
		"User":         {Tested: e2e + "\"-u\""},
		"Privileged":   {Tested: e2e + "--privileged"},
		"Tty":          {Tested: e2e + "TestTerminals"},
		"ConsoleSize":  {Tested: e2e + "stty size"},
		"AttachStdin":  {Tested: e2e + "TestHalfClose"},
		"AttachStderr": {Tested: e2e + "TestStreams"},
		"AttachStdout": {Tested: e2e + "TestStreams"},
		"DetachKeys":   {Tested: e2e + "--detach-keys"},
		"Env":          {Tested: e2e + "\"exec\", \"-e\""},
		"WorkingDir":   {Tested: e2e + "\"exec\", \"-w\""},
		"Cmd":          {Tested: e2e + "TestManyExecs"},
	}, func(*container.ExecCreateRequest) fields.Outcome { return fields.Outcome{} })
}
