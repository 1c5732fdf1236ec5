package migrate

import (
	"context"
	"fmt"
	"slices"
)

// announceNormalModes names the services whose image was built from files with the modes that they had on the client, as before
// protocol 7. A build now always gets them as under the umask 022. The image stays if that was the client's umask, which no record says.
func announceNormalModes(ctx context.Context, c Cluster) error {
	var images []string
	releases, err := readTrees(ctx, c.Store, "stack-release/")
	if err != nil {
		return err
	}
	for _, release := range releases {
		for _, image := range release.list("Images") {
			if image.text("Built") != "" && image["NormalModes"] != true {
				images = append(images, image.text("Ref"))
			}
		}
	}

	var services []string
	records, err := readTrees(ctx, c.Store, "service/")
	for _, service := range records {
		if slices.Contains(images, service.at("spec", "TaskTemplate", "ContainerSpec").text("Image")) {
			services = append(services, service.at("spec").text("Name"))
		}
	}
	if len(services) > 0 {
		c.Notify(fmt.Sprintf("The next deploy rebuilds and restarts %s once, unless the project's files were checked out under the umask 022.",
			commaList(services)))
	}
	return err
}
