package container

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"

	"github.com/moby/moby/api/types/container"
)

// Docker's health check defaults.
const (
	healthInterval      = 30 * time.Second
	healthTimeout       = 30 * time.Second
	healthStartInterval = 5 * time.Second
	healthRetries       = 3
	// healthResults is how many results are kept, the oldest first.
	healthResults = 5
)

// Check is a health check with all defaults applied.
type Check struct {
	Args                                          []string
	Interval, Timeout, StartPeriod, StartInterval time.Duration
	Retries                                       int
}

// NewCheck returns a container's health check, or nil if it has none or disables its image's.
func NewCheck(c *container.Config) *Check {
	h := c.Healthcheck
	if h == nil || len(h.Test) < 2 || h.Test[0] == "NONE" { // Test is ["NONE"], or CMD or CMD-SHELL followed by the command
		return nil
	}

	k := &Check{
		Args:          h.Test[1:],
		Interval:      h.Interval,
		Timeout:       h.Timeout,
		StartPeriod:   h.StartPeriod,
		StartInterval: h.StartInterval,
		Retries:       h.Retries,
	}
	if h.Test[0] == "CMD-SHELL" {
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		k.Args = append(slices.Clone(shell), h.Test[1])
	}

	k.Interval = orDefault(k.Interval, healthInterval)
	k.Timeout = orDefault(k.Timeout, healthTimeout)
	k.StartInterval = orDefault(k.StartInterval, healthStartInterval)
	if k.Retries == 0 {
		k.Retries = healthRetries
	}
	return k
}

func orDefault(d, otherwise time.Duration) time.Duration {
	if d == 0 {
		return otherwise
	}
	return d
}

// Next returns the delay before the next probe, given how long the container has run. StartInterval applies during the
// start period, until a probe succeeds.
func (k *Check) Next(status container.HealthStatus, ran time.Duration) time.Duration {
	if status == container.Starting && k.starting(ran) {
		return k.StartInterval
	}
	return k.Interval
}

// starting reports whether the container is in its start period. Abs ends the period if the clock is set far back.
func (k *Check) starting(ran time.Duration) bool { return ran.Abs() < k.StartPeriod }

// Apply records one result. Failures during the start period do not count before the first success.
func (k *Check) Apply(h container.Health, r container.HealthcheckResult, started time.Time) container.Health {
	h.Log = append(slices.Clone(h.Log), &r)
	if n := len(h.Log); n > healthResults {
		h.Log = h.Log[n-healthResults:]
	}

	switch {
	case r.ExitCode == 0:
		h.Status, h.FailingStreak = container.Healthy, 0
	case h.Status == container.Starting && k.starting(r.Start.Sub(started)):
	default:
		h.FailingStreak++
		if h.FailingStreak >= k.Retries {
			h.Status = container.Unhealthy
		}
	}
	return h
}

// MergeHealth fills unset health check fields from the image's.
func MergeHealth(user *container.Config, img *dockerspec.HealthcheckConfig) {
	if img == nil {
		return
	}
	if user.Healthcheck == nil {
		user.Healthcheck = &container.HealthConfig{}
	}

	h := user.Healthcheck
	if len(h.Test) == 0 {
		h.Test = slices.Clone(img.Test)
	}

	h.Interval, h.Timeout = orDefault(h.Interval, img.Interval), orDefault(h.Timeout, img.Timeout)
	h.StartPeriod, h.StartInterval = orDefault(h.StartPeriod, img.StartPeriod), orDefault(h.StartInterval, img.StartInterval)
	if h.Retries == 0 {
		h.Retries = img.Retries
	}
}

// validateHealth validates a health check, with docker's error texts.
func validateHealth(h *container.HealthConfig) error {
	if h == nil {
		return nil
	}

	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"Interval", h.Interval}, {"Timeout", h.Timeout}, {"StartPeriod", h.StartPeriod}, {"StartInterval", h.StartInterval}} {
		if d.value != 0 && d.value < time.Millisecond {
			return invalidf("%s in Healthcheck cannot be less than 1ms", d.name)
		}
	}

	if h.Retries < 0 {
		return invalidf("Retries in Healthcheck cannot be negative")
	}
	if len(h.Test) == 0 || h.Test[0] == "NONE" {
		return nil
	}
	if kind := h.Test[0]; kind != "CMD" && kind != "CMD-SHELL" {
		return fmt.Errorf("unknown healthcheck type '%s': want CMD, CMD-SHELL or NONE: %w", kind, errdefs.ErrInvalidArgument)
	}

	if len(h.Test) < 2 {
		return fmt.Errorf("missing command in Healthcheck: %s takes one: %w", h.Test[0], errdefs.ErrInvalidArgument)
	}
	return nil
}

// FailedCheckLine returns a line of plain text with the end of the last check's output, if the container is unhealthy and the check has
// printed anything. Otherwise it returns "".
func FailedCheckLine(h *container.Health) string {
	if h == nil || h.Status != container.Unhealthy || len(h.Log) == 0 {
		return ""
	}

	const maxOutput = 300 // characters; a report of the failure must have room for the program's own lines
	words := strings.FieldsFunc(h.Log[len(h.Log)-1].Output, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	output := []rune(strings.Join(words, " "))
	if len(output) == 0 {
		return ""
	}
	if len(output) > maxOutput {
		output = append([]rune("…"), output[len(output)-maxOutput:]...)
	}
	return "minictl: the health check failed: " + string(output)
}
