package deploy

import (
	"errors"
	"path"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// consentFlag is --switch-storage. The bare flag allows every mount to switch, and each SERVICE:PATH allows one.
type consentFlag struct{ consent *api.StorageConsent }

func (f consentFlag) Type() string { return "mount" }

func (f consentFlag) String() string { return "" }

func (f consentFlag) Set(value string) error {
	// The bare flag arrives as "true".
	if all, err := strconv.ParseBool(value); err == nil {
		f.consent.SwitchStorage = all
		return nil
	}

	service, target, hasTarget := strings.Cut(value, ":")
	if service == "" || strings.Contains(service, "/") || (hasTarget && target == "") {
		return errors.New("want SERVICE:PATH, such as db:/var/lib/mysql")
	}
	if hasTarget {
		value = service + ":" + path.Clean(target)
	}
	f.consent.SwitchMounts = append(f.consent.SwitchMounts, api.ServiceMount(value))
	return nil
}
