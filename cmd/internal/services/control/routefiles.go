package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/htpasswd"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file guards the secrets and configs that routes name: certificates, passwords and error pages.

// possibleRoutes returns the routes that a service has, or may get back by itself.
func possibleRoutes(s *object.Service) []api.Route {
	if mayRollBack(s) {
		return slices.Concat(routing.Of(s.Spec), routing.Of(*s.Previous))
	}
	return routing.Of(s.Spec)
}

// routedWith names the services whose routes need a secret or config, each with the purpose.
func routedWith(noun, name string, services []*object.Service) (users []string) {
	for _, s := range services {
		for _, r := range possibleRoutes(s) {
			if purpose := purposeIn(r, noun, name); purpose != "" {
				users = append(users, s.Spec.Name+" (for "+purpose+")")
				break
			}
		}
	}
	return users
}

// purposeIn says what a route needs a secret or config for, or returns "".
func purposeIn(r api.Route, noun, name string) string {
	switch {
	case noun == nounSecret && slices.Contains(r.Secrets(), name):
		return "the certificate of " + r.Host
	case noun == nounSecret && r.Auth == name:
		return "the passwords of " + r.Name()
	case noun == nounConfig && r.ErrorPage == name:
		return "the error page of " + r.Name()
	}
	return ""
}

// checkRouteFiles refuses routes whose secrets or configs are missing, or whose passwords cannot be read.
func (c RouteClaims) checkRouteFiles(ctx context.Context, s *object.Service, fresh bool) error {
	secrets, err := secretKind.neededByRoutes(ctx, c.records, s, routing.Secrets(s.Spec), fresh)
	if err != nil {
		return err
	}
	for _, name := range routing.PasswordSecrets(s.Spec) {
		content, err := c.sealer.Open(secrets[name].Sealed)
		if err != nil {
			return fmt.Errorf("read secret %s: %w", name, err)
		}
		if err := checkPasswords(name, content, s); err != nil {
			return err
		}
	}

	_, err = configKind.neededByRoutes(ctx, c.records, s, routing.Configs(s.Spec), fresh)
	return err
}

// CheckRouteOptions lets a deploy refuse a service before anything has changed, if a secret is no password file. It passes over
// missing secrets, which the deploy may be about to create.
func (c RouteClaims) CheckRouteOptions(ctx context.Context, spec swarm.ServiceSpec) error {
	s := &object.Service{Spec: spec}
	for _, name := range routing.PasswordSecrets(spec) {
		if content := contentOf(ctx, c.records, c.sealer, name); content != nil {
			if err := checkPasswords(name, content, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// neededByRoutes returns the named secrets or configs by name, or the error for the service whose routes lack one.
func (k kind[T]) neededByRoutes(ctx context.Context, r records, s *object.Service, names []string, fresh bool) (map[string]*T, error) {
	found := map[string]*T{}
	if len(names) == 0 {
		return found, nil
	}
	all, err := k.all(ctx, r, fresh)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		i := slices.IndexFunc(all, func(v *T) bool { return k.name(v) == name })
		if i < 0 {
			return nil, invalid("service %s: a route needs the %s %s, which does not exist: run `minictl %[2]s create %[3]s FILE` first",
				s.Spec.Name, k.noun, name)
		}
		found[name] = all[i]
	}
	return found, nil
}

// checkPasswords refuses a secret's content if a route of the services takes its passwords from it, and could not read them.
func checkPasswords(secret string, content []byte, services ...*object.Service) error {
	for _, s := range services {
		for _, r := range possibleRoutes(s) {
			if r.Auth != secret {
				continue
			}
			if _, err := htpasswd.Parse(content); err != nil {
				return invalid("secret %s, for the passwords of %s: %v", secret, r.Name(), err)
			}
			return nil
		}
	}
	return nil
}
