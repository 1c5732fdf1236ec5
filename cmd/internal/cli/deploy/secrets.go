package deploy

import (
	"context"
	"fmt"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// nameSecrets replaces the names of an application's secrets, which end in a hash of the content, by those that the cluster chooses.
func (d *deployer) nameSecrets(ctx context.Context, app *composefile.Application) error {
	if len(app.Secrets) == 0 {
		return nil
	}

	var req api.StackSecrets
	for _, spec := range app.Secrets {
		secret := api.StackSecret{Name: spec.Name, Labels: withFileRole(spec.Labels), Digest: digest.FromBytes(spec.Data)}
		if spec.Templating != nil {
			secret.Template = spec.Templating.Name
		}
		req.Secrets = append(req.Secrets, secret)
	}

	names, err := d.cluster.StackSecretNames(ctx, app.Name, req)
	if err != nil {
		return fmt.Errorf("compare the secrets of %s: %w", app.Name, err)
	}
	app.RenameSecrets(names)
	return nil
}
