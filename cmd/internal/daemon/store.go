package daemon

import (
	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/external"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
)

// clusterStore returns the external store of --cluster-store, or nil.
func clusterStore(cfg config.Config) *cluster.External {
	if cfg.ClusterStore == "" {
		return nil
	}
	return &cluster.External{
		Name: cfg.Store.String(),
		Dial: func() (external.Remote, error) { return cfg.Store.Dial() },
		Advertise: func() (cluster.InitOptions, error) {
			options, err := advertise.ForStore(cfg.ClusterAdvertise, cfg.Store.Hosts[0])
			if cfg.ClusterPlainText {
				options.Encrypt = new(false)
			}
			return options, err
		},
	}
}
