package daemon

import (
	"path/filepath"

	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/oneoff"
)

// oneOffs are both ends of compose run.
type oneOffs struct {
	manager *oneoff.Manager
	host    *oneoff.Host
}

func (d *daemon) newOneOffs() oneOffs {
	cl, h := d.cluster, d.host
	self := func() string { return string(cl.View.Self().ID) }
	return oneOffs{
		manager: &oneoff.Manager{
			Files: d.taskFiles().Source, Images: d.images, Peers: cl.Peers,
			Service: d.services.OneOffService,
			Self:    self,
			Nodes:   h.Members.ServiceNodes,
		},
		host: &oneoff.Host{
			Translator: agent.Translator{Images: d.images, NetworkName: d.networkName},
			Log:        d.log.With("component", "oneoff"),
			Containers: containersOf(h),
			Volumes:    d.volumes.Inventory,
			Files:      files.Tasks{Dir: filepath.Join(d.cfg.ExecRoot, "oneoffs"), Images: d.imageMounts},
			Store:      cl.LocalStore.Store(),
			Self:       self,
		},
	}
}
