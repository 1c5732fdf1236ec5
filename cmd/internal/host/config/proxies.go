package config

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

// Proxies holds the daemon's HTTP proxy settings.
type Proxies struct{ HTTP, HTTPS, No string }

func (p *Proxies) flags(f *pflag.FlagSet) {
	f.StringVar(&p.HTTP, "http-proxy", "", "URL of the proxy for http:// (default: $HTTP_PROXY)")
	f.StringVar(&p.HTTPS, "https-proxy", "", "URL of the proxy for https:// (default: $HTTPS_PROXY)")
	f.StringVar(&p.No, "no-proxy", "", "comma-separated hosts and networks that bypass the proxy (default: $NO_PROXY)")
}

// Use exports the settings to the process's environment. Call it early: net/http reads the variables only once.
func (p Proxies) Use() error {
	var errs []error
	for name, value := range map[string]string{"HTTP_PROXY": p.HTTP, "HTTPS_PROXY": p.HTTPS, "NO_PROXY": p.No} {
		if value != "" {
			errs = append(errs, os.Setenv(name, value), os.Setenv(strings.ToLower(name), value))
		}
	}
	return errors.Join(errs...)
}
