package service

import (
	"cmp"
	"errors"

	dockerservice "github.com/docker/cli/cli/command/service"
	"github.com/docker/cli/opts"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/pflag"
)

// applyForgotten applies the flags that docker's service update accepts and never reads.
func applyForgotten(flags *pflag.FlagSet, spec *swarm.ServiceSpec) error {
	t := &spec.TaskTemplate
	if v, ok := given[*opts.MemBytes](flags, "memory-swap"); ok {
		t.Resources = cmp.Or(t.Resources, &swarm.ResourceRequirements{})
		t.Resources.SwapBytes = new(v.Value())
	}
	if n, err := flags.GetInt64("memory-swappiness"); err == nil && flags.Changed("memory-swappiness") {
		t.Resources = cmp.Or(t.Resources, &swarm.ResourceRequirements{})
		t.Resources.MemorySwappiness = &n
	}

	if v, ok := given[*opts.PositiveDurationOpt](flags, "health-start-interval"); ok {
		t.ContainerSpec.Healthcheck = cmp.Or(t.ContainerSpec.Healthcheck, &container.HealthConfig{})
		t.ContainerSpec.Healthcheck.StartInterval = *v.Value()
	}

	if v, ok := given[*dockerservice.Uint64Opt](flags, "max-concurrent"); ok {
		if spec.Mode.ReplicatedJob == nil {
			return errors.New("--max-concurrent can only be used with replicated-job mode")
		}
		spec.Mode.ReplicatedJob.MaxConcurrent = v.Value()
	}
	return nil
}

// droppedFlags warns of flags that docker's service create and update do not send.
func droppedFlags(flags *pflag.FlagSet) []string {
	if driver, _ := flags.GetString("log-driver"); driver == "" && flags.Changed("log-opt") {
		return []string{"--log-opt is ignored without --log-driver: name the driver too, such as --log-driver json-file"}
	}
	return nil
}

// given returns a flag's value if it is on the command line.
func given[T pflag.Value](flags *pflag.FlagSet, name string) (v T, ok bool) {
	if flags.Changed(name) {
		v, ok = flags.Lookup(name).Value.(T)
	}
	return v, ok
}
