package adopt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/jsonmessage"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/plan"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
	"github.com/minictl/minictl/runtime/image"
)

// copyImages gives minictl the very images that Docker's containers have, and hands them to the deploys.
func (c *cluster) copyImages(ctx context.Context) error {
	// Setting a tag that a service has would change that service at its next deploy.
	services, err := c.client.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return err
	}
	isTaken := map[string]bool{}
	for _, service := range services.Items {
		if spec := service.Spec.TaskTemplate.ContainerSpec; spec != nil {
			isTaken[image.TagOf(spec.Image)] = true
		}
	}

	copies := map[plan.Image]*mobyimage.InspectResponse{}
	for _, img := range c.group.Images {
		if copies[img], err = c.copyImage(ctx, img, isTaken[img.Tag]); err != nil {
			return fmt.Errorf("copy image %s: %w", img.Tag, err)
		}
		isTaken[img.Tag] = true
	}

	for _, t := range c.group.deploys {
		for service := range t.Images {
			img := c.group.images[service]
			t.Images[service] = deploy.TakenImage{Tag: img.Tag, Image: copies[img]}
		}
	}
	return nil
}

// copyImage loads an image unless minictl has it, and tags it. If the tag is taken by another image, this one gets its alias.
func (c *cluster) copyImage(ctx context.Context, img plan.Image, isTagTaken bool) (*mobyimage.InspectResponse, error) {
	found, err := c.client.ImageInspect(ctx, img.ID)
	if errdefs.IsNotFound(err) {
		fmt.Fprintf(c.console.Out, "Copying image %s\n", img.Tag)
		var ref string
		if ref, err = c.loadImage(ctx, img.ID); err == nil {
			found, err = c.client.ImageInspect(ctx, ref)
		}
	}
	if err != nil {
		return nil, err
	}
	if !slices.Equal(found.RootFS.Layers, c.group.inv.Images[img.ID].RootFS.Layers) {
		return nil, errors.New("the copy has other layers than Docker's image")
	}

	tag := img.Tag
	hasTag := slices.Contains(found.RepoTags, tag)
	if isTagTaken && !hasTag {
		tag = img.Alias()
	}
	if !hasTag {
		if _, err := c.client.ImageTag(ctx, client.ImageTagOptions{Source: found.ID, Target: tag}); err != nil {
			return nil, err
		}
	}
	found, err = c.client.ImageInspect(ctx, tag, client.ImageInspectWithManifests(true))
	return &found.InspectResponse, err
}

// loadImage loads one of Docker's images, and returns the ID or the name that minictl has given it.
func (c *cluster) loadImage(ctx context.Context, id string) (ref string, err error) {
	archive, err := c.docker.SaveImage(ctx, id)
	if err != nil {
		return "", err
	}
	defer archive.Close()

	response, err := c.client.ImageLoad(ctx, archive, client.ImageLoadWithQuiet(true))
	if err != nil {
		return "", err
	}
	defer response.Close()

	var output bytes.Buffer
	if err := jsonmessage.DisplayJSONMessagesStream(response, &output, 0, false, nil); err != nil {
		return "", err
	}
	words := strings.Fields(output.String()) // the last line is "Loaded image ID: ID" or "Loaded image: NAME"
	if len(words) == 0 {
		return "", errors.New("Docker's archive has no image")
	}
	return words[len(words)-1], nil
}
