package container

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/logs/syslog"
)

// cacheOptions are docker's, of what is kept here of a log that goes to a program outside.
func cacheOptions() []string {
	return []string{"cache-disabled", "cache-max-size", "cache-max-file", "cache-compress"}
}

// outside reads the options of the drivers that hand lines on.
func (l *Log) outside(s *Spec) (err error) {
	c := s.HostConfig.LogConfig
	if v, ok := c.Config["cache-disabled"]; ok {
		if l.None, err = strconv.ParseBool(v); err != nil {
			return fmt.Errorf("invalid log opt cache-disabled=%s: want true or false: %w", v, errdefs.ErrInvalidArgument)
		}
	}

	kept := c
	kept.Config = map[string]string{"mode": c.Config["mode"]}
	if v, ok := c.Config["max-buffer-size"]; ok {
		kept.Config["max-buffer-size"] = v
	}

	for _, name := range []string{"max-size", "max-file", "compress"} {
		if v, ok := c.Config["cache-"+name]; ok {
			kept.Config[name] = v
		}
	}

	if err := l.limits(kept.Config); err != nil {
		return err
	}
	if err := l.compression(&kept); err != nil {
		return err
	}

	tagged := maps.Clone(c.Config)
	if tagged == nil {
		tagged = map[string]string{}
	}
	tagged["tag"] = cmp.Or(tagged["tag"], "{{.ID}}") // docker's
	if l.Attrs, err = logAttrs(s, tagged); err != nil {
		return err
	}
	tag := l.Attrs["tag"]
	if c.Config["tag"] == "" {
		delete(l.Attrs, "tag") // nobody asked for it in logs --details
	}

	if c.Type == LogJournald {
		l.Forward = journalFields(s, tag, l.Attrs)
		return nil
	}
	if _, err := syslog.Parse(c.Config); err != nil {
		return fmt.Errorf("%w: %w", err, errdefs.ErrInvalidArgument)
	}
	l.Forward = tagged
	l.Forward["driver"], l.Forward["tag"] = LogSyslog, tag
	return nil
}

// journalFields are those that docker's driver gives each line, and what the user chose of labels and variables.
func journalFields(s *Spec, tag string, attrs map[string]string) map[string]string {
	out := map[string]string{}
	for k, v := range attrs {
		if name := fieldName(k); name != "" && k != "tag" {
			out[name] = v
		}
	}
	maps.Copy(out, map[string]string{
		"driver": LogJournald, "CONTAINER_ID": s.Short(), "CONTAINER_ID_FULL": s.ID, "CONTAINER_NAME": s.Name, "CONTAINER_TAG": tag,
		"IMAGE_NAME": s.Image, "SYSLOG_IDENTIFIER": tag,
	})
	return out
}

// fieldName turns a label's name into a field's: capitals, digits and underscores, of which none at its beginning.
func fieldName(name string) string {
	return strings.TrimLeft(strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToUpper(name)), "_")
}
