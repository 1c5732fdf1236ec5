package compose

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// volumesOf selects the volumes of some services, or if they are all, of the project.
func (p *project) volumesOf(services []service, all bool) api.VolumeSelection {
	c := api.VolumeSelection{Stack: p.name, Labelled: all}
	for _, s := range services {
		for _, m := range volumeMounts(s.Service.Spec) {
			switch base, anonymous := strings.CutSuffix(m.Source, api.AnonymousVolumeSuffix); {
			case m.VolumeOptions == nil || m.VolumeOptions.Labels[api.LabelStack] != p.name:
				c.External = append(c.External, m.Source)
			case anonymous:
				c.PerSlot = append(c.PerSlot, base)
			default:
				c.Names = append(c.Names, m.Source)
			}
		}
	}
	if p.model == nil {
		return c
	}

	for _, v := range p.model.Model().Volumes {
		c.Declared = append(c.Declared, v.Name)
		if v.External {
			c.External = append(c.External, v.Name)
		} else if all {
			c.Names = append(c.Names, v.Name)
		}
	}
	return c
}

// volumesToRemove selects the volumes that down -v removes with some services.
func (p *project) volumesToRemove(ctx context.Context, going []service, all bool) (_ *api.VolumeSelection, err error) {
	selection := p.volumesOf(going, all)
	if p.model != nil {
		selection.Only, err = p.inFiles(ctx, going)
	}
	return &selection, err
}

// inFiles selects what docker compose down -v removes: the volumes that the files declare and use, and the anonymous ones
// of their services.
func (p *project) inFiles(ctx context.Context, going []service) (*api.VolumeSelection, error) {
	model, all := p.model.Model(), p.model.ServiceNames()
	if !p.allResources {
		model = model.WithoutUnnecessaryResources()
	}

	going = slices.DeleteFunc(slices.Clone(going), func(s service) bool { return !p.declares(s.name) })
	c := &api.VolumeSelection{Stack: p.name, PerSlot: p.volumesOf(going, false).PerSlot}
	for _, v := range model.Volumes {
		c.Names = append(c.Names, v.Name)
	}
	for _, s := range going { // its profile may be off
		for _, m := range p.model.Model().AllServices()[s.name].Volumes {
			if v, declared := p.model.Model().Volumes[m.Source]; declared {
				c.Names = append(c.Names, v.Name)
			}
		}
	}

	bindings, err := p.cluster.Bindings(ctx, nil) // an earlier down may have removed the services
	for _, b := range bindings {
		if slices.ContainsFunc(all, func(name string) bool { return p.model.FullName(name) == b.Service }) && api.IsAnonymousVolumeOf(b.Service, b.Volume) {
			c.Names = append(c.Names, b.Volume)
		}
	}
	return c, err
}

func volumeMounts(spec swarm.ServiceSpec) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(spec.TaskTemplate.ContainerSpec.Mounts), func(m mount.Mount) bool {
		return m.Type != mount.TypeVolume || m.Source == ""
	})
}

// located is a volume on one host.
type located struct {
	volume.Volume
	host host
}

// volumes returns the selected volumes on the hosts that are up, by name.
func (p *project) volumes(ctx context.Context, hosts []host, c api.VolumeSelection) (out []located, err error) {
	var mu sync.Mutex
	err = p.onHosts(hosts, func(h host, cl *client.Client) error {
		list, err := cl.VolumeList(ctx, client.VolumeListOptions{})

		mu.Lock()
		defer mu.Unlock()
		for _, v := range list.Items {
			if c.Covers(v) {
				out = append(out, located{v, h})
			}
		}
		return err
	})

	slices.SortFunc(out, func(a, b located) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.host.name, b.host.name))
	})
	return out, err
}

func (g *global) newVolumesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "volumes [OPTIONS] [SERVICE...]",
		Short:   "List the project's volumes on all hosts",
		Example: "  minictl compose volumes",
	}

	var o console.ListOptions
	cmd.Flags().StringVar(&o.Format, "format", "", console.FormatHelp)
	cmd.Flags().BoolVarP(&o.Quiet, "quiet", "q", false, "Only display volume names")

	return g.quickVerb(cmd, func(ctx context.Context, p *project, names []string) error {
		services, err := p.named(names)
		if err != nil {
			return err
		}
		hosts, err := p.hosts(ctx)
		if err != nil {
			return err
		}

		p.warnOfDown(hosts, "its volumes are left out")
		found, err := p.volumes(ctx, hosts, p.volumesOf(services, len(names) == 0))
		if o.Quiet {
			o.Format, found = "{{.Name}}", slices.CompactFunc(found, func(a, b located) bool { return a.Name == b.Name })
		}
		return errors.Join(err, p.c.List(o, "", func(out io.Writer, format string) error {
			f := formatter.Context{Output: out, Format: tableOr(format, "table {{.Driver}}\t{{.Name}}\t{{.Host}}")}
			return console.WriteRows(f, volumeHeader(), found, func(v located) *volumeRow { return &volumeRow{v: v} })
		}))
	})
}

// volumeRow is a volume as templates see it.
type volumeRow struct {
	formatter.HeaderContext
	v located
}

func volumeHeader() *volumeRow {
	return &volumeRow{HeaderContext: formatter.HeaderContext{Header: formatter.SubHeaderContext{
		"Name": "VOLUME NAME", "Driver": "DRIVER", "Scope": "SCOPE", "Mountpoint": "MOUNTPOINT", "Labels": "LABELS", "Host": "HOST",
	}}}
}

// MarshalJSON serves --format json.
func (r *volumeRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// Name is the volume's.
func (r *volumeRow) Name() string { return r.v.Name }

// Driver is always local.
func (r *volumeRow) Driver() string { return r.v.Driver }

// Scope is always local.
func (r *volumeRow) Scope() string { return r.v.Scope }

// Mountpoint is a path on Host.
func (r *volumeRow) Mountpoint() string { return r.v.Mountpoint }

// Labels returns them as KEY=VALUE, separated by commas.
func (r *volumeRow) Labels() string { return strings.Join(pairs(r.v.Labels), ",") }

// Host is the name of the host that has the volume.
func (r *volumeRow) Host() string { return r.v.host.name }
