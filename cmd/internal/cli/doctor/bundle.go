package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// pack returns a support bundle as a gzipped tar archive. It contains names and addresses, but no token, key or
// password.
func pack(ctx context.Context, cl *client.Client, d *clusterapi.Client, report api.DoctorReport) (io.ReadCloser, error) {
	files := map[string]any{"doctor.json": report}
	status, err := d.Status(ctx)
	if err != nil {
		return nil, err
	}
	files["status.json"] = status

	info, err := cl.Info(ctx, client.InfoOptions{})
	if err != nil {
		return nil, err
	}
	info.Info.HTTPProxy, info.Info.HTTPSProxy = "", "" // may hold a password
	files["info.json"] = info.Info

	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	archive := tar.NewWriter(zip)
	for _, name := range []string{"doctor.json", "status.json", "info.json"} {
		text, err := json.MarshalIndent(files[name], "", "  ")
		if err != nil {
			return nil, err
		}
		err = archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text)), ModTime: report.At})
		if err == nil {
			_, err = archive.Write(text)
		}
		if err != nil {
			return nil, err
		}
	}

	if err := errors.Join(archive.Close(), zip.Close()); err != nil {
		return nil, err
	}
	return io.NopCloser(&b), nil
}
