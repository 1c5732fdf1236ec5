package daemon

import (
	"context"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/logs"
	"github.com/minictl/minictl/cmd/internal/services/template"
	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/runtime/image"
)

// newServices returns the API's back end for services, secrets and configs.
func (d *daemon) newServices() *control.Control {
	return control.New(control.Config{
		Log:       d.log.With("component", "services"),
		Store:     d.cluster.LocalStore.Store(),
		Cluster:   viewOf(d.host),
		Addresses: d.host.ServiceLeases,
		Sealer:    d.cluster.Secrets,
		Images:    d.images,

		StoreError:    d.storeError,
		ProbeReplicas: clusterProber(d.cluster).Probe,
		Certifies:     certs.Check,
		TryACMESecret: func(ctx context.Context, name string, content []byte) error {
			return d.edgeStatus().TryACMESecret(ctx, name, content)
		},

		ConvertLeftovers: func(ctx context.Context, nodeID string, names []string) error {
			return d.convertLeftovers(ctx, nodeID, names, image.Quiet{})
		},
		PinToData: d.pinToData,

		DeclaredVolumes: d.images.DeclaredVolumes,
		ImagePlatforms:  d.images.Platforms,
	})
}

// clusterAPI adds the services lost in a recovery to the cluster's status.
type clusterAPI struct {
	*members.Members
	merger *control.PartitionMerger
}

// ClusterStatus implements server.ClusterBackend.
func (c clusterAPI) ClusterStatus(ctx context.Context) (api.ClusterStatus, error) {
	s, err := c.Members.ClusterStatus(ctx)
	s.Summary = append(s.Summary, c.merger.Lost()...)
	return s, err
}

// taskLogs returns the API's back end for services' output.
func taskLogs(cl *cluster.Cluster) *logs.Logs {
	return &logs.Logs{
		Store:   cl.LocalStore.Store(),
		Members: cl.Peers,
		Name:    func(node string) string { return cluster.NameOf(cl.View.Members(), node) },
		LiveHosts: func() []cluster.Member {
			return slices.DeleteFunc(cluster.Hosts(cl.View.Members()), func(m cluster.Member) bool { return !m.Alive() })
		},
	}
}

// taskFiles provides this host's tasks with their secrets and configs, in memory below execRoot.
func (d *daemon) taskFiles() files.Tasks {
	cl := d.cluster
	var u unix.Utsname
	_ = unix.Uname(&u) // fails for a bad address only
	return files.Tasks{
		Source: files.Source{Store: cl.LocalStore.Store(), Open: cl.Secrets.Open}, Dir: filepath.Join(d.cfg.ExecRoot, "tasks"),
		Images:   d.imageMounts,
		Hostname: cl.View.Self().Name,
		Platform: template.Platform{Architecture: unix.ByteSliceToString(u.Machine[:]), OS: "linux"},
	}
}

// imageMounts implements files.Images.
type imageMounts struct {
	*imagestore.Store
	images agent.Images
}

// Mount implements files.Images. A service's credentials are for the image that it runs.
func (m imageMounts) Mount(ctx context.Context, ref, dir string) error {
	if err := agent.Fetch(ctx, m.images, ref, func() (string, error) { return "", nil }); err != nil {
		return err
	}
	return m.Store.Mount(ctx, ref, dir)
}
