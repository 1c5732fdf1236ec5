package control

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// ConfigList lists the configs that match f.
func (c Contents) ConfigList(ctx context.Context, f api.Filters) ([]swarm.Config, error) {
	if err := f.Only("name", "id", "label"); err != nil {
		return nil, err
	}

	all, err := configKind.all(ctx, c.records, false)
	if err != nil {
		return nil, err
	}

	out := []swarm.Config{}
	for _, s := range all {
		if matchesNameOrID(f, s.ID, s.Spec.Name) && labelled(f, s.Spec.Labels) {
			out = append(out, configView(s))
		}
	}

	slices.SortFunc(out, func(a, b swarm.Config) int { return strings.Compare(a.ID, b.ID) })
	return out, nil
}

// ConfigInspect returns a config.
func (c Contents) ConfigInspect(ctx context.Context, ref string) (swarm.Config, error) {
	s, err := configKind.one(ctx, c.records, ref)
	if err != nil {
		return swarm.Config{}, err
	}
	return configView(s), nil
}

// ConfigCreate stores a new config.
func (c Contents) ConfigCreate(ctx context.Context, spec swarm.ConfigSpec) (id string, err error) {
	if err := checkNewConfig(spec); err != nil {
		return "", err
	}
	return configKind.create(ctx, c, spec)
}

func checkNewConfig(spec swarm.ConfigSpec) error {
	return cmp.Or(checkObject(spec.Annotations, spec.Templating), labelcheck.In(labelcheck.Config, spec.Labels).Err())
}

func checkConfig(spec swarm.ConfigSpec) error {
	if len(spec.Data) == 0 && !object.Marked(spec.Annotations, api.LabelEmpty) || len(spec.Data) >= api.MaxConfig {
		return rpcError(invalidArgument, "config data must be larger than 0 and less than %d bytes", api.MaxConfig)
	}
	return cmp.Or(checkMarks(nounConfig, spec.Annotations, spec.Data), checkArchive(spec))
}

func checkArchive(spec swarm.ConfigSpec) error {
	if !object.Marked(spec.Annotations, api.LabelArchive) {
		return nil
	}
	if driverName(spec.Templating) != "" {
		return invalid("config %s is an archive, and so cannot be a template", spec.Name)
	}

	if err := files.CheckArchive(spec.Data); err != nil {
		return fmt.Errorf("config %s: %w", spec.Name, err)
	}
	return nil
}

// ConfigUpdate changes a config's labels.
func (c Contents) ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error {
	s, err := configKind.one(ctx, c.records, ref)
	if err != nil {
		return err
	}
	if err := checkConfigUpdate(s, spec); err != nil {
		return err
	}

	s.Spec.Labels, s.Updated = spec.Labels, time.Now().UTC()
	s.Spec.Data = nil // stored under its own key
	return c.records.relabel(ctx, "update config "+s.Spec.Name, object.KeyConfig+s.ID, version, s)
}

func checkConfigUpdate(s *object.Config, spec swarm.ConfigSpec) error {
	if s.Spec.Name != spec.Name || retemplated(s.Spec.Templating, spec.Templating) || remarked(s.Spec.Annotations, spec.Annotations) ||
		spec.Data != nil && !bytes.Equal(spec.Data, s.Spec.Data) {
		return immutable("config", s.Spec.Name)
	}
	return labelcheck.In(labelcheck.Config, spec.Labels).Without(labelcheck.In(labelcheck.Config, s.Spec.Labels)).Err()
}

// ConfigRemove removes a config that no service refers to.
func (c Contents) ConfigRemove(ctx context.Context, ref string) error {
	s, err := configKind.one(ctx, c.records, ref)
	if err != nil {
		return err
	}
	return c.removeUnused(ctx, nounConfig, s.Spec.Name)
}

func configView(s *object.Config) swarm.Config {
	v := swarm.Config{
		ID:   s.ID,
		Meta: swarm.Meta{Version: swarm.Version{Index: uint64(s.Rev)}, CreatedAt: s.Created, UpdatedAt: s.Updated},
		Spec: s.Spec,
	}
	if v.Spec.Labels == nil {
		v.Spec.Labels = map[string]string{}
	}
	return v
}
