package compose

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/containerd/platforms"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// imageRow is a row of images.
type imageRow struct {
	ID, ContainerName, Repository, Tag, Platform string
	Size                                         int64
	LastTagTime                                  time.Time
}

func (g *global) newImagesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "images [OPTIONS] [SERVICE...]",
		Short:   "List the images that the replicas use",
		Example: "  minictl compose images",
	}
	format := cmd.Flags().String("format", "table", tableOrJSONHelp)
	quiet := cmd.Flags().BoolP("quiet", "q", false, "Only display IDs")

	return g.quickVerb(cmd, func(ctx context.Context, p *project, names []string) error {
		rows, err := p.images(ctx, names)
		if err != nil {
			return err
		}
		if !*quiet {
			p.noteIfNotDeployed()
			return writeList(p.c.Out, *format, rows, imageRow.cells, "CONTAINER", "REPOSITORY", "TAG", "PLATFORM", "IMAGE ID", "SIZE", "CREATED")
		}

		var ids []string
		for _, r := range rows {
			ids = append(ids, strings.TrimPrefix(r.ID, "sha256:"))
		}
		return writeLines(p.c.Out, ids)
	})
}

// images asks the replicas' own hosts, whose platforms may differ.
func (p *project) images(ctx context.Context, names []string) ([]imageRow, error) {
	services, err := p.named(names)
	if err != nil {
		return nil, err
	}
	replicas, err := p.replicas(ctx, services)
	if err != nil {
		return nil, err
	}

	rows := make([]imageRow, len(replicas))
	err = p.onReplicas(replicas, func(i int, cl *client.Client) error {
		r := replicas[i]
		if r.id() == "" {
			return nil
		}
		c, err := cl.ContainerInspect(ctx, r.id(), client.ContainerInspectOptions{})
		if err != nil {
			return unlessGone(err)
		}
		img, err := cl.ImageInspect(ctx, c.Container.Image)
		if err != nil {
			return unlessGone(err)
		}

		ref := r.task.Spec.ContainerSpec.Image
		created, _ := time.Parse(time.RFC3339Nano, img.Created) // some images have none
		rows[i] = imageRow{
			ID: img.ID, ContainerName: r.containerName(), Repository: image.Repository(ref), Size: img.Size,
			Tag:         strings.TrimPrefix(image.TagOf(ref), image.Repository(ref)+":"),
			Platform:    platforms.Format(platforms.Platform{OS: img.Os, Architecture: img.Architecture, Variant: img.Variant}),
			LastTagTime: cmp.Or(img.Metadata.LastTagTime, created),
		}
		return nil
	})
	return slices.DeleteFunc(rows, func(r imageRow) bool { return r.ID == "" }), err
}

func (r imageRow) cells() []string {
	return []string{
		r.ContainerName, cmp.Or(r.Repository, "<none>"), cmp.Or(r.Tag, "<none>"), r.Platform, formatter.TruncateID(r.ID),
		units.HumanSizeWithPrecision(float64(r.Size), 3), units.HumanDuration(time.Since(r.LastTagTime)) + " ago",
	}
}

// imagesOf returns the tags and digests of the services that are gone. With local, only those of images that are named after them.
func (p *project) imagesOf(gone, staying []service, local bool) (refs []string) {
	add := func(name, ref string) {
		shared := slices.ContainsFunc(staying, func(s service) bool {
			return image.Repository(s.Service.Spec.TaskTemplate.ContainerSpec.Image) == image.Repository(ref)
		})
		if shared || local && image.Repository(ref) != p.name+"-"+strings.ToLower(name) {
			return
		}

		if tag := image.TagOf(ref); tag != "" {
			refs = append(refs, tag)
		}
		if digest := image.DigestOf(ref); digest != "" {
			refs = append(refs, image.Repository(ref)+"@"+digest.String())
		}
	}

	for _, s := range gone {
		add(s.name, s.Service.Spec.TaskTemplate.ContainerSpec.Image)
	}
	if p.model != nil && len(staying) == 0 { // an earlier down may have removed the services
		for name, s := range p.model.Model().Services {
			add(name, composefile.ImageOf(p.name, s))
		}
	}

	slices.Sort(refs)
	return slices.Compact(refs)
}
