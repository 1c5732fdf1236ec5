package migrate

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// sealCredentials encrypts services' registry credentials. They were stored plain before protocol 3, and while any host was that old.
func sealCredentials(ctx context.Context, c Cluster) error {
	const sealedMark = "sealed:" // plain credentials are base64, which has no colon

	var names []string
	var sealErr error
	err := editTrees(ctx, c.Store, "service/", func(service jsonTree) {
		name := service.at("spec").text("Name")
		for _, field := range []string{"auth", "previousAuth"} {
			plain := service.text(field)
			if plain == "" || strings.HasPrefix(plain, sealedMark) || sealErr != nil {
				continue
			}

			sealed, err := c.Sealer.Seal([]byte(plain))
			if err != nil {
				sealErr = fmt.Errorf("encrypt the registry credentials of service %s: %w", name, err)
				return
			}
			service[field] = sealedMark + base64.StdEncoding.EncodeToString(sealed)
			names = append(names, name)
		}
	})
	if err := errors.Join(sealErr, err); err != nil {
		return err
	}

	if len(names) > 0 {
		c.Notify(fmt.Sprintf("The registry credentials of %s get encrypted, but stay readable in earlier backups: change the password "+
			"if that matters.", commaList(names)))
	}
	return nil
}
