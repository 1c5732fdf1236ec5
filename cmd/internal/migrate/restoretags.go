package migrate

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"

	"github.com/minictl/minictl/cluster/store"
)

// labelReplacedRestores copies the IDs of the restores whose files a config may replace into its label. They were in the extra field of
// the header of an empty first gzip member. That member stays, because a config's data never changes.
func labelReplacedRestores(ctx context.Context, c Cluster) error {
	var readErr error
	err := editTrees(ctx, c.Store, "config/", func(config jsonTree) {
		labels := config.at("spec", "Labels")
		if labels.text("io.minictl.deploy") == "" || labels.text("io.minictl.archive") == "" {
			return
		}

		data, _, err := store.Get(ctx, c.Store, "config-data/"+config.text("id"), store.ReadFromLeader)
		readErr = cmp.Or(readErr, err)
		if archive, err := gzip.NewReader(bytes.NewReader(data.Value)); err == nil && len(archive.Extra) > 0 {
			labels["io.minictl.deploy.files.replaces"] = string(archive.Extra)
		}
	})
	return cmp.Or(err, readErr)
}
