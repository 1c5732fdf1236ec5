package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// claim says which volumes are those of some of a project's services.
type claim struct {
	stack    string
	names    []string // mounted or declared as the project's own
	perSlot  []string // anonymous ones, without their slot
	labelled bool     // whatever has the stack's label counts too, as it does once the services are gone
	external []string

	only *claim // if set, the others are to stay
}

// claimOf returns the claim of some services, or if they are all, of the project.
func (p *project) claimOf(services []service, all bool) claim {
	c := claim{stack: p.name, labelled: all}
	for _, s := range services {
		for _, m := range volumeMounts(s.Service.Spec) {
			switch base, anonymous := strings.CutSuffix(m.Source, api.AnonymousVolumeSuffix); {
			case m.VolumeOptions == nil || m.VolumeOptions.Labels[api.LabelStack] != p.name:
				c.external = append(c.external, m.Source)
			case anonymous:
				c.perSlot = append(c.perSlot, base)
			default:
				c.names = append(c.names, m.Source)
			}
		}
	}
	if p.model == nil {
		return c
	}

	for _, v := range p.model.Model().Volumes {
		if v.External {
			c.external = append(c.external, v.Name)
		} else if all {
			c.names = append(c.names, v.Name)
		}
	}
	return c
}

// inFiles returns the claim that docker compose down -v removes: the volumes that the files declare and use, and the anonymous ones
// of their services.
func (p *project) inFiles(ctx context.Context, going []service) (*claim, error) {
	model, all := p.model.Model(), p.model.ServiceNames()
	if !p.allResources {
		model = model.WithoutUnnecessaryResources()
	}

	going = slices.DeleteFunc(slices.Clone(going), func(s service) bool { return !p.declares(s.name) })
	c := &claim{stack: p.name, perSlot: p.claimOf(going, false).perSlot}
	for _, v := range model.Volumes {
		c.names = append(c.names, v.Name)
	}
	for _, s := range going { // its profile may be off
		for _, m := range p.model.Model().AllServices()[s.name].Volumes {
			if v, declared := p.model.Model().Volumes[m.Source]; declared {
				c.names = append(c.names, v.Name)
			}
		}
	}

	bindings, err := p.cluster.Bindings(ctx, nil) // an earlier down may have removed the services
	for _, b := range bindings {
		if slices.ContainsFunc(all, func(name string) bool { return p.model.FullName(name) == b.Service }) && api.IsAnonymousVolumeOf(b.Service, b.Volume) {
			c.names = append(c.names, b.Volume)
		}
	}
	return c, err
}

// spares reports whether a volume that the claim covers is to stay.
func (c claim) spares(v volume.Volume) bool { return c.only != nil && !c.only.covers(v) }

func volumeMounts(spec swarm.ServiceSpec) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(spec.TaskTemplate.ContainerSpec.Mounts), func(m mount.Mount) bool {
		return m.Type != mount.TypeVolume || m.Source == ""
	})
}

// covers reports whether a volume is one of those.
func (c claim) covers(v volume.Volume) bool {
	base, slotted := strings.CutSuffix(strings.TrimRight(v.Name, "0123456789"), ".")
	perReplica := slotted && slices.Contains(c.perSlot, base)
	switch stack := v.Labels[api.LabelStack]; {
	case slices.Contains(c.external, v.Name):
		return false
	case stack == "": // docker compose or an import has made it
		return slices.Contains(c.names, v.Name) || c.labelled && api.StandsForPath(c.stack, v.Name)
	default:
		return stack == c.stack && (c.labelled || perReplica || slices.Contains(c.names, v.Name))
	}
}

// located is a volume on one host.
type located struct {
	volume.Volume
	host host
}

// volumes returns those of a claim on the hosts that are up, by name.
func (p *project) volumes(ctx context.Context, hosts []host, c claim) (out []located, err error) {
	var mu sync.Mutex
	err = p.onHosts(hosts, func(h host, cl *client.Client) error {
		list, err := cl.VolumeList(ctx, client.VolumeListOptions{})

		mu.Lock()
		defer mu.Unlock()
		for _, v := range list.Items {
			if c.covers(v) {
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

// removeVolumes removes those of a claim on all hosts. It keeps what another service mounts, and what stands for a path of the
// project's folder, which docker compose never removes.
func (p *project) removeVolumes(ctx context.Context, c claim) error {
	hosts, err := p.hosts(ctx)
	if err != nil {
		return err
	}
	users, err := p.usersOfVolumes(ctx, c)
	if err != nil {
		return err
	}

	var removed []located
	found, err := p.volumes(ctx, hosts, c)
	for _, v := range found {
		what := "Volume " + v.Name + " on " + v.host.name
		switch {
		case users[v.Name] != "":
			p.c.Warn([]string{fmt.Sprintf("volume %s stays on %s, because service %s mounts it", v.Name, v.host.name, users[v.Name])})
		case p.standsForFolder(v):
			p.leave(v, "it stands for a path of the project's folder")
		case c.spares(v.Volume):
			p.leave(v, "no active service of the files has it")
		default:
			removeErr := p.remove(what, func() error {
				cl, err := p.c.ClientOn(v.host.id)
				if err == nil {
					_, err = cl.VolumeRemove(ctx, v.Name, client.VolumeRemoveOptions{})
				}
				return err
			})
			if removeErr == nil {
				removed = append(removed, v)
			}
			err = errors.Join(err, removeErr)
		}
	}
	p.reportRemainingCopies(ctx, removed)
	return errors.Join(err, p.checkUnreached(ctx, hosts, c))
}

// reportRemainingCopies says where the data of removed volumes still is, and how to delete it.
func (p *project) reportRemainingCopies(ctx context.Context, removed []located) {
	if len(removed) == 0 {
		return
	}
	statuses, err := p.cluster.VolumeCopyStatus(ctx)
	if err != nil {
		p.c.Warn([]string{"the volumes' copies stay, but cannot be listed: " + p.c.Explain(err)})
		return
	}

	for _, s := range statuses {
		// A status has no host once that host has reported the removal.
		isRemoved := slices.ContainsFunc(removed, func(v located) bool { return v.Name == s.Volume && (s.Host == "" || s.Host == v.host.name) })
		if isRemoved && s.Count > 0 {
			fmt.Fprintf(p.c.Err, "The copies of %s stay on %s, but enter no new backup. To delete them: minictl volume copies rm %[1]s\n",
				console.Printable(s.Volume), console.Printable(strings.Join(s.KeptOn, ", ")))
		}
	}
}

func (p *project) standsForFolder(v located) bool {
	return api.StandsForPath(p.name, v.Name) && !p.declaresVolume(v.Name)
}

func (p *project) leave(v located, why string) {
	p.c.Warn([]string{fmt.Sprintf("volume %s stays, because %s. To remove it: minictl --node %s volume rm %[1]s", v.Name, why, v.host.name)})
}

// usersOfVolumes returns a service that mounts each volume, in any stack. A dry run has removed none, and leaves out the project's.
func (p *project) usersOfVolumes(ctx context.Context, c claim) (map[string]string, error) {
	users := map[string]string{}
	list, err := p.cl.ServiceList(ctx, client.ServiceListOptions{})
	for _, s := range list.Items {
		for _, m := range volumeMounts(s.Spec) {
			if !p.dryRun || s.Spec.Labels[api.LabelStack] != c.stack {
				users[m.Source] = s.Spec.Name
			}
		}
	}
	return users, err
}

func (p *project) declaresVolume(name string) bool {
	if p.model != nil {
		for _, v := range p.model.Model().Volumes {
			if v.Name == name {
				return true
			}
		}
	}
	return false
}

// checkUnreached names the volumes that hosts had when they went down. Only their names are known.
func (p *project) checkUnreached(ctx context.Context, hosts []host, c claim) (err error) {
	for _, h := range hosts {
		if h.up {
			continue
		}

		all, listErr := p.cluster.VolumeCopyStatus(ctx)
		var left []string
		for _, s := range all {
			v := volume.Volume{Name: s.Volume}
			if strings.HasPrefix(v.Name, c.stack+"_") {
				v.Labels = map[string]string{api.LabelStack: c.stack}
			}
			if s.Host == h.name && c.covers(v) && !c.spares(v) {
				left = append(left, v.Name)
			}
		}
		if len(left) > 0 || listErr != nil {
			err = errors.Join(err, fmt.Errorf("%s is down, and keeps %s: repeat the command when it is back",
				h.name, cmp.Or(strings.Join(left, ", "), "its volumes")))
		}
	}
	return err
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

	return g.verb(cmd, func(ctx context.Context, p *project, names []string) error {
		services, err := p.named(names)
		if err != nil {
			return err
		}
		hosts, err := p.hosts(ctx)
		if err != nil {
			return err
		}

		p.warnOfDown(hosts, "its volumes are left out")
		found, err := p.volumes(ctx, hosts, p.claimOf(services, len(names) == 0))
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
