package deploy

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// findConflicts lists what in the cluster is in an application's way, or missing. volumes are the names of those that exist.
// The daemon adds the services that are, and what concerns data.
func findConflicts(s *stackState, app *composefile.Application, volumes map[string]bool, remains map[string]api.Remains) (out []string) {
	left := slices.Collect(maps.Values(remains))
	// While compose has containers the daemon advises docker compose down, after what must be saved first.
	composed := slices.ContainsFunc(left, func(r api.Remains) bool { return len(r.Containers) > 0 })
	for _, n := range app.Networks {
		if why := networkConflict(s, n); why != "" && (!composed || n.External) {
			out = append(out, "network "+n.Name+" "+why)
		}
	}

	for _, v := range app.Volumes {
		switch {
		case !v.External || volumes[v.Name]:
		case slices.ContainsFunc(left, func(r api.Remains) bool { return r.Volumes[v.Name] != "" }):
			out = append(out, "volume "+v.Name+" is external, and only Docker has it")
		default:
			out = append(out, fmt.Sprintf("volume %s is external, and on no host: minictl volume create %[1]s", v.Name))
		}
	}

	for _, want := range app.Services {
		out = append(out, missingSecretsAndConfigs(s, app, want)...)
	}

	slices.Sort(out)
	return slices.Compact(out)
}

func networkConflict(s *stackState, n composefile.Network) string {
	there := s.network(n.Name)
	switch {
	case there == nil && n.External:
		return "is external, and does not exist: minictl network create -d overlay " + n.Name
	case there == nil:
		return ""
	case there.Scope == "local":
		return "exists only on this host. If docker compose has made it, run docker compose down; otherwise create it again with -d overlay"
	case n.External:
		return ""
	}

	const fix = ", which cannot change: give it another name, or first run minictl stack rm "
	switch o := n.Options; {
	case o.Driver != "" && o.Driver != there.Driver:
		return "has the driver " + there.Driver + fix + s.name
	case o.Internal != there.Internal:
		return fmt.Sprintf("has internal: %t%s%s", there.Internal, fix, s.name)
	case o.EnableIPv6 != nil && *o.EnableIPv6 != there.EnableIPv6:
		return fmt.Sprintf("has enable_ipv6: %t%s%s", there.EnableIPv6, fix, s.name)
	case o.IPAM != nil && !hasSubnets(there.IPAM, o.IPAM.Config):
		return "has other subnets" + fix + s.name
	}

	for _, key := range slices.Sorted(maps.Keys(n.Options.Options)) {
		if there.Options[key] != n.Options.Options[key] {
			return "has another " + key + fix + s.name
		}
	}
	return ""
}

// encryptedNetworks returns the new networks that ask for encryption. As in docker, the option needs no value.
func encryptedNetworks(s *stackState, app *composefile.Application) (names []string) {
	for _, n := range app.Networks {
		text, given := n.Options.Options["encrypted"]
		if on, err := strconv.ParseBool(text); given && (on || err != nil) && s.network(n.Name) == nil {
			names = append(names, "network "+n.Name)
		}
	}
	return names
}

func hasSubnets(has network.IPAM, wanted []network.IPAMConfig) bool {
	return !slices.ContainsFunc(wanted, func(w network.IPAMConfig) bool {
		return w.Subnet.IsValid() && !slices.ContainsFunc(has.Config, func(c network.IPAMConfig) bool { return c.Subnet == w.Subnet.Masked() })
	})
}

// missingSecretsAndConfigs lists the external secrets and configs of a service that do not exist.
func missingSecretsAndConfigs(s *stackState, app *composefile.Application, want composefile.Service) (out []string) {
	own := map[string]bool{}
	for _, v := range app.Secrets {
		own["secret "+v.Name] = true
	}
	for _, v := range app.Configs {
		own["config "+v.Name] = true
	}

	check := func(kind, name string, exists bool) {
		if !exists && !own[kind+" "+name] {
			out = append(out, fmt.Sprintf("%s %s is external, and does not exist: minictl %[1]s create %[2]s FILE", kind, name))
		}
	}
	for _, r := range want.Spec.TaskTemplate.ContainerSpec.Secrets {
		check("secret", r.SecretName, s.secret(r.SecretName) != nil)
	}
	for _, name := range routing.Secrets(want.Spec) {
		check("secret", name, s.secret(name) != nil)
	}
	for _, r := range want.Spec.TaskTemplate.ContainerSpec.Configs {
		check("config", r.ConfigName, s.config(r.ConfigName) != nil)
	}
	return out
}
