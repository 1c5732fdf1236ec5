package networks

import (
	"fmt"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// OptionSysctls is docker's endpoint option for the settings of an interface.
const OptionSysctls = "com.docker.network.endpoint.sysctls"

// setSysctls applies the settings that the user requested for the endpoint's interface.
func (as *Attachments) setSysctls(ep state.Endpoint, sb netdriver.Sandbox) error {
	if ep.Sysctls == "" {
		return nil
	}

	keys, values, err := ParseSysctls(ep.Sysctls)
	if err != nil {
		return err
	}

	for i, key := range keys {
		path := strings.ReplaceAll(key, ".", "/")
		path = strings.Replace(path, "/IFNAME/", "/"+ep.Interface+"/", 1)
		err := as.setSysctl(sb.Path, path, values[i])
		if errdefs.IsNotFound(err) {
			return apierror.Invalid("invalid %s %q: the kernel has no such setting", OptionSysctls, key)
		}
		if err != nil {
			return fmt.Errorf("set %s=%s on %s: %w", key, values[i], ep.Interface, err)
		}
	}
	return nil
}

// ParseSysctls parses settings such as net.ipv4.conf.IFNAME.log_martians=1,net.ipv6.conf.IFNAME.accept_ra=2.
// IFNAME stands for the endpoint's interface, so that nothing else in the container can be set.
func ParseSysctls(s string) (keys, values []string, err error) {
	for setting := range strings.SplitSeq(s, ",") {
		key, value, ok := strings.Cut(strings.TrimSpace(setting), "=")
		parts := strings.Split(key, ".")
		if !ok || len(parts) != 5 || parts[0] != "net" || parts[3] != "IFNAME" && parts[3] != "ifname" || strings.ContainsAny(key, "/ ") || parts[1] == "" || parts[2] == "" || parts[4] == "" {
			return nil, nil, apierror.Invalid("invalid %s %q: settings must have the form net.X.Y.IFNAME.Z=value", OptionSysctls, setting)
		}
		parts[3] = "IFNAME" // docker's client sends it in lower case
		keys, values = append(keys, strings.Join(parts, ".")), append(values, value)
	}
	return keys, values, nil
}
