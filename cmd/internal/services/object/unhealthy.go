package object

import (
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// These repeat package api's names.
const (
	LabelRestartUnhealthy   = api.LabelRestartUnhealthy
	RestartNever            = api.RestartNever
	DefaultRestartUnhealthy = api.DefaultRestartUnhealthy
)

// ParseRestartUnhealthy reads a value of LabelRestartUnhealthy.
func ParseRestartUnhealthy(text string) (after time.Duration, restarts bool, err error) {
	return api.ParseRestartUnhealthy(text)
}
