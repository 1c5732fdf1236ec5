package control

import (
	"cmp"
	"context"
	"crypto/subtle"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Contents is the API's back end for secrets and configs.
type Contents struct {
	records       records
	prober        Prober
	sealer        Sealer
	certifies     func(name string, files ...[]byte) error                     // optional
	tryACMESecret func(ctx context.Context, name string, content []byte) error // optional
}

// Contents returns the Contents with the settings of c.
func (c *Control) Contents() Contents {
	return Contents{
		records: c.records(), prober: c.Prober(), sealer: c.Sealer, certifies: c.Certifies,
		tryACMESecret: c.TryACMESecret,
	}
}

// SecretList lists the secrets that match f, without their data.
func (c Contents) SecretList(ctx context.Context, f api.Filters) ([]swarm.Secret, error) {
	if err := f.Only("names", "name", "id", "label"); err != nil {
		return nil, err
	}

	all, err := secretKind.all(ctx, c.records, false)
	if err != nil {
		return nil, err
	}

	out := []swarm.Secret{}
	for _, s := range all {
		if matchesNameOrID(f, s.ID, s.Spec.Name) && labelled(f, s.Spec.Labels) {
			out = append(out, secretView(s))
		}
	}

	slices.SortFunc(out, func(a, b swarm.Secret) int { return strings.Compare(a.ID, b.ID) })
	return out, nil
}

// matchesNameOrID reports whether a secret or config passes the names, name and id filters. Unlike other filters, they
// are combined with OR.
func matchesNameOrID(f api.Filters, id, name string) bool {
	asked := false
	for key, fits := range map[string]func(v string) bool{
		"names": func(v string) bool { return v == name },
		"name":  func(v string) bool { return strings.HasPrefix(name, v) },
		"id":    func(v string) bool { return strings.HasPrefix(id, v) },
	} {
		for v := range f[key] {
			asked = true
			if fits(v) {
				return true
			}
		}
	}
	return !asked
}

// SecretInspect returns a secret without its data.
func (c Contents) SecretInspect(ctx context.Context, ref string) (swarm.Secret, error) {
	s, err := secretKind.one(ctx, c.records, ref)
	if err != nil {
		return swarm.Secret{}, err
	}
	return secretView(s), nil
}

// SecretCreate encrypts and stores a new secret.
func (c Contents) SecretCreate(ctx context.Context, spec swarm.SecretSpec) (id string, err error) {
	if err := checkNewSecret(spec); err != nil {
		return "", err
	}
	return secretKind.create(ctx, c, swarm.ConfigSpec{Annotations: spec.Annotations, Templating: spec.Templating, Data: spec.Data})
}

func checkNewSecret(spec swarm.SecretSpec) error {
	if err := cmp.Or(checkObject(spec.Annotations, spec.Templating), labelcheck.In(labelcheck.Secret, spec.Labels).Err()); err != nil {
		return err
	}
	if spec.Driver != nil {
		return unsupported("secret drivers are not supported; give the secret its data")
	}
	return nil
}

func checkSecret(a swarm.Annotations, data []byte) error {
	if len(data) == 0 && !object.Marked(a, api.LabelEmpty) || len(data) >= api.MaxSecret {
		return rpcError(invalidArgument, "secret data must be larger than 0 and less than %d bytes", api.MaxSecret)
	}
	return checkMarks(nounSecret, a, data)
}

// SecretUpdate changes a secret's labels. A repeated stack deploy also sends the data, which must be unchanged.
func (c Contents) SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error {
	s, err := secretKind.one(ctx, c.records, ref)
	if err != nil {
		return err
	}
	if err := c.checkSecretUpdate(s, spec); err != nil {
		return err
	}

	s.Spec.Labels, s.Updated = spec.Labels, time.Now().UTC()
	return c.records.relabel(ctx, "update secret "+s.Spec.Name, object.KeySecret+s.ID, version, s)
}

func (c Contents) checkSecretUpdate(s *object.Secret, spec swarm.SecretSpec) error {
	same := s.Spec.Name == spec.Name && !retemplated(s.Spec.Templating, spec.Templating) && !remarked(s.Spec.Annotations, spec.Annotations)
	if same && spec.Data != nil {
		data, err := c.sealer.Open(s.Sealed)
		if err != nil {
			return fmt.Errorf("compare the data of secret %s: %w", s.Spec.Name, err)
		}
		same = subtle.ConstantTimeCompare(data, spec.Data) == 1
	}

	if !same {
		return immutable("secret", s.Spec.Name)
	}
	return labelcheck.In(labelcheck.Secret, spec.Labels).Without(labelcheck.In(labelcheck.Secret, s.Spec.Labels)).Err()
}

// relabel writes an object with new labels, if version is still current.
func (r records) relabel(ctx context.Context, what, key string, version uint64, v any) error {
	_, err := r.commit(ctx, what, func(ctx context.Context, fresh bool) (store.Txn, error) {
		now, _, err := store.Get(ctx, r.store, key, fresh)
		if err != nil {
			return store.Txn{}, r.cluster.Explain(what, err)
		}
		if uint64(now.Rev) != version || version == 0 {
			return store.Txn{}, outOfSequence()
		}
		op, err := object.Put(key, v)
		return store.Txn{If: []store.Cond{{Key: key, Rev: now.Rev}}, Then: []store.Op{op}}, err
	})
	return err
}

// SecretRemove removes a secret that no service refers to.
func (c Contents) SecretRemove(ctx context.Context, ref string) error {
	s, err := secretKind.one(ctx, c.records, ref)
	if err != nil {
		return err
	}
	return c.removeUnused(ctx, nounSecret, s.Spec.Name)
}

// removeUnused removes a secret or config with all its versions, unless a service needs one.
func (c Contents) removeUnused(ctx context.Context, noun, name string) error {
	_, err := c.records.commit(ctx, "remove "+noun+" "+name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		services, err := serviceKind.all(ctx, c.records, fresh)
		if err != nil {
			return store.Txn{}, err
		}
		tasks, err := taskKind.all(ctx, c.records, fresh)
		if err != nil {
			return store.Txn{}, err
		}
		all, err := c.records.loadVersions(ctx, noun, fresh)
		if err != nil {
			return store.Txn{}, err
		}

		all = slices.DeleteFunc(all, func(e contentVersion) bool { return e.spec.Name != name })
		users := usersOf(services, tasks, func(spec *swarm.ContainerSpec) bool {
			return slices.ContainsFunc(all, func(e contentVersion) bool { return refersTo(noun, e.id, spec) })
		})
		users = append(users, routedWith(noun, name, services)...)
		if len(users) > 0 {
			return store.Txn{}, inUse(noun, name, users, all)
		}

		var txn store.Txn
		if noun == nounSecret {
			stillUnused, err := c.checkNotUsedByEdge(ctx, name, fresh)
			if err != nil {
				return store.Txn{}, err
			}
			txn.If = append(txn.If, stillUnused)
		}
		for _, e := range all {
			txn.Then = append(txn.Then, deleteVersionOps(noun, e.id)...)
		}
		record, replaced, err := store.Get(ctx, c.records.store, (&object.Replacement{Noun: noun, Name: name}).Key(), fresh)
		if replaced {
			txn.Then = append(txn.Then, store.Op{Key: record.Key, Delete: true})
		}
		return txn, err
	})
	return err
}

func inUse(noun, name string, users []string, all []contentVersion) error {
	services := "services"
	if len(users) == 1 {
		services = "service"
	}
	slices.Sort(users)

	advice := toReplace(noun, name)
	if checkNotFromDeploy(noun, name, all) != nil {
		advice = "to change it, change its file or variable and run `minictl deploy`"
	}
	return rpcError(invalidArgument, "%s '%s' is in use by the following %s: %s; %s", noun, name, services, strings.Join(users, ", "), advice)
}

func toReplace(noun, name string) string {
	return "to replace its content, run `minictl " + noun + " update " + name + " FILE`"
}

// usersOf names the services that may have to start a container with a secret or config, and says why unless it is in their
// spec. A running replica counts, because its host needs the content again after a reboot.
func usersOf(services []*object.Service, tasks []*object.Task, uses func(*swarm.ContainerSpec) bool) (users []string) {
	mounted := map[string]bool{}
	for _, t := range tasks {
		if t.Wanted() && !t.Ended() && uses(t.Spec.ContainerSpec) {
			mounted[t.Service] = true
		}
	}

	for _, s := range services {
		switch {
		case uses(s.Spec.TaskTemplate.ContainerSpec):
			users = append(users, s.Spec.Name)
		case mayRollBack(s) && uses(s.Previous.TaskTemplate.ContainerSpec):
			users = append(users, s.Spec.Name+" (its unfinished update may be rolled back)")
		case mounted[s.ID]:
			users = append(users, s.Spec.Name+" (a replica still uses it)")
		}
	}
	return users
}

// mayRollBack reports whether a service may yet get its previous spec back by itself.
func mayRollBack(s *object.Service) bool {
	return s.Previous != nil && s.Update != nil &&
		(s.Update.State == swarm.UpdateStateUpdating || s.Update.State == swarm.UpdateStatePaused)
}

func checkObject(a swarm.Annotations, templating *swarm.Driver) error {
	if name := driverName(templating); name != "" && name != "golang" {
		return unsupported("--template-driver %s is not supported; the only one is golang", name)
	}
	if a.Name == "" {
		return rpcError(invalidArgument, "name must be provided")
	}
	if len(a.Name) > api.MaxObjectName || !objectName.MatchString(a.Name) {
		return rpcError(invalidArgument,
			"invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]")
	}
	return nil
}

func driverName(d *swarm.Driver) string {
	if d == nil {
		return ""
	}
	return d.Name
}

// retemplated reports whether an update asks for another template driver.
func retemplated(was, now *swarm.Driver) bool { return now != nil && now.Name != driverName(was) }

// immutable is docker's error for a change to a secret or config, with what to do about it.
func immutable(noun, name string) error {
	return rpcError(invalidArgument, "only updates to Labels are allowed: the content of %s %s cannot change this way; %s",
		noun, name, toReplace(noun, name))
}

func secretView(s *object.Secret) swarm.Secret {
	v := swarm.Secret{
		ID:   s.ID,
		Meta: swarm.Meta{Version: swarm.Version{Index: uint64(s.Rev)}, CreatedAt: s.Created, UpdatedAt: s.Updated},
		Spec: s.Spec,
	}
	if v.Spec.Labels == nil {
		v.Spec.Labels = map[string]string{}
	}
	return v
}
