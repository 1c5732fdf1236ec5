package composefile

import (
	"bytes"
	"encoding/json"
	"maps"
	"regexp"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	rules "github.com/minictl/minictl/runtime/container"
)

// lower moves all that Swarm's spec can say from the container into the spec. The rest becomes the run options.
func (s *service) lower() {
	c, h, spec := &s.run.config, &s.run.host, containerSpec(&s.spec)
	spec.Hostname, spec.Dir, spec.StopSignal = s.report.literal(take(&c.Hostname)), take(&c.WorkingDir), take(&c.StopSignal)
	spec.Healthcheck, spec.Ulimits, spec.OomScoreAdj = take(&c.Healthcheck), take(&h.Ulimits), int64(take(&h.OomScoreAdj))

	for _, variable := range take(&c.Env) {
		if name, v, ok := strings.Cut(variable, "="); ok {
			variable = name + "=" + s.report.literal(v)
		}
		spec.Env = append(spec.Env, variable)
	}
	for _, entry := range take(&h.ExtraHosts) {
		name, address, _ := strings.Cut(entry, ":")
		spec.Hosts = append(spec.Hosts, address+" "+name)
	}

	if len(h.DNS)+len(h.DNSSearch)+len(h.DNSOptions) > 0 {
		spec.DNSConfig = &swarm.DNSConfig{Nameservers: h.DNS, Search: h.DNSSearch, Options: h.DNSOptions}
	}
	h.DNS, h.DNSSearch, h.DNSOptions = nil, nil, nil
	if log := take(&h.LogConfig); log.Type != "" || len(log.Config) > 0 {
		s.spec.TaskTemplate.LogDriver = &swarm.Driver{Name: log.Type, Options: log.Config}
	}

	if on := &s.spec.TaskTemplate.Networks; len(*on) == 1 && (*on)[0].Target == network.NetworkNone { // Swarm has no such network
		*on, h.NetworkMode = nil, network.NetworkNone
	}

	lowerLimits(&h.Resources, s.spec.TaskTemplate.Resources)
	spec.Privileges = lowerSecurity(h)

	options := api.RunOptions{Name: s.ContainerName, Config: c, HostConfig: h, Endpoints: s.run.endpoints}
	if sharesDataWithHooks(&s.ServiceConfig) {
		s.report.note("in an update, the pre_start hooks of %s run while its old replica still uses the volumes. "+
			"Work that needs them alone, such as a repair of a database, belongs in the entrypoint", s.Name)
	}
	options.PostStart = s.hooks("post_start", s.PostStart)
	options.PreStop = s.hooks("pre_stop", s.PreStop)
	if label := encode(options); label != "{}" {
		spec.Labels[api.LabelRunOptions] = label
	}
}

// take returns a field's value and clears it.
func take[T any](field *T) (v T) {
	v, *field = *field, v
	return v
}

func lowerLimits(from *container.Resources, to *swarm.ResourceRequirements) {
	limit := swarm.Limit{NanoCPUs: take(&from.NanoCPUs), MemoryBytes: take(&from.Memory), Pids: value(take(&from.PidsLimit))}
	if limit != (swarm.Limit{}) {
		to.Limits = &limit
	}

	to.MemorySwappiness = take(&from.MemorySwappiness)
	switch total := take(&from.MemorySwap); {
	case total > 0:
		to.SwapBytes = new(total - limit.MemoryBytes)
	case total < 0 && limit.MemoryBytes > 0:
		to.SwapBytes = new(int64(-1))
	}
}

// lowerSecurity moves the security options, unless Swarm lacks one of them.
func lowerSecurity(h *container.HostConfig) *swarm.Privileges {
	o, _ := rules.NewSecurity(h.SecurityOpt) // they are validated
	if len(h.SecurityOpt) == 0 || o.WritableCgroups || o.AppArmor != "" && o.AppArmor != rules.Unconfined {
		return nil
	}

	p := &swarm.Privileges{NoNewPrivileges: o.NoNewPrivileges}
	if o.AppArmor != "" {
		p.AppArmor = &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled}
	}
	switch o.Seccomp {
	case "":
	case rules.Unconfined:
		p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeUnconfined}
	default:
		p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: []byte(o.Seccomp)}
	}

	for _, option := range take(&h.SecurityOpt) {
		if option == "label=disable" {
			p.SELinuxContext = &swarm.SELinuxContext{Disable: true}
		}
	}
	return p
}

// encode returns run options as JSON, with only the fields that are set. Docker's types would spell out a hundred others.
func encode(o api.RunOptions) string {
	endpoints := map[string]any{}
	for name, e := range o.Endpoints {
		endpoints[name] = setFields(e)
	}

	out := map[string]any{}
	for name, fields := range map[string]map[string]any{
		"Config": setFields(o.Config), "HostConfig": setFields(o.HostConfig), "Endpoints": endpoints,
	} {
		if len(fields) > 0 {
			out[name] = fields
		}
	}
	for name, hooks := range map[string][]api.Hook{"PostStart": o.PostStart, "PreStop": o.PreStop} {
		if len(hooks) > 0 {
			out[name] = hooks
		}
	}
	if o.Name != "" {
		out["Name"] = o.Name
	}
	return string(marshal(out))
}

// setFields returns the fields of a struct that differ from its zero value, by their names in JSON.
func setFields[T any](v *T) map[string]any {
	var given, zero map[string]json.RawMessage
	_, _ = json.Unmarshal(marshal(v), &given), json.Unmarshal(marshal(new(T)), &zero)
	maps.DeleteFunc(given, func(name string, text json.RawMessage) bool { return bytes.Equal(text, zero[name]) })

	out := map[string]any{}
	for name, text := range given {
		out[name] = text
	}
	return out
}

// marshal is for docker's types, which always have a JSON form.
func marshal(v any) []byte {
	text, _ := json.Marshal(v)
	return text
}

var swarmTemplate = regexp.MustCompile(`{{[^}]*\.(Task|Node|Service)\.`)

// literal protects text from the templates that services expand and compose does not.
func (r reporter) literal(text string) string {
	if swarmTemplate.MatchString(text) {
		r.note("%s has templates such as {{.Task.Slot}}, which stay as they are, as in compose: minictl stack deploy expands them, "+
			"and a replica has its number in $MINICTL_REPLICA", r.name)
	}
	return escape(text)
}

func escape(text string) string { return strings.ReplaceAll(text, "{{", `{{"{{"}}`) }
