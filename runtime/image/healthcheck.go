package image

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

// healthcheck reads the arguments of a HEALTHCHECK instruction.
func healthcheck(text string) (*dockerspec.HealthcheckConfig, error) {
	h := &dockerspec.HealthcheckConfig{}
	word, rest := cutWord(text)
	for ; strings.HasPrefix(word, "--"); word, rest = cutWord(rest) {
		if err := setHealthOption(h, word); err != nil {
			return nil, fmt.Errorf("%s: %w: %w", word, err, errdefs.ErrInvalidArgument)
		}
	}

	var args []string
	execForm := json.Unmarshal([]byte(rest), &args) == nil

	switch word = strings.ToUpper(word); {
	case word == "NONE" && rest == "":
		h.Test = []string{"NONE"}
	case word == "CMD" && execForm && len(args) > 0:
		h.Test = append([]string{"CMD"}, args...)
	case word == "CMD" && !execForm && rest != "":
		h.Test = []string{"CMD-SHELL", rest}
	default:
		return nil, fmt.Errorf("want HEALTHCHECK [OPTIONS] CMD COMMAND, or HEALTHCHECK NONE: %w", errdefs.ErrInvalidArgument)
	}
	return h, nil
}

func setHealthOption(h *dockerspec.HealthcheckConfig, option string) (err error) {
	name, value, _ := strings.Cut(option, "=")
	if name == "--retries" {
		if h.Retries, err = strconv.Atoi(value); err != nil || h.Retries < 0 {
			return errors.New("want a count, as in --retries=3")
		}
		return nil
	}

	d := map[string]*time.Duration{
		"--interval": &h.Interval, "--timeout": &h.Timeout, "--start-period": &h.StartPeriod, "--start-interval": &h.StartInterval,
	}[name]
	if d == nil {
		return errors.New("want --interval, --timeout, --start-period, --start-interval or --retries")
	}
	if *d, err = time.ParseDuration(value); err != nil || *d != 0 && *d < time.Millisecond {
		return fmt.Errorf("want a duration of at least 1ms, as in %s=30s", name)
	}
	return nil
}
