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

// cacheOptions returns docker's options for the local copy of a forwarded log.
func cacheOptions() []string {
	return []string{"cache-disabled", "cache-max-size", "cache-max-file", "cache-compress"}
}

// forwarding parses the options of the journald and syslog drivers. It sets l.Forward to the destination's settings,
// with the driver's name under "driver". The other fields describe the local copy, which the logs command reads.
func (l *Log) forwarding(s *Spec) (err error) {
	c := s.HostConfig.LogConfig
	if v, ok := c.Config["cache-disabled"]; ok {
		if l.None, err = strconv.ParseBool(v); err != nil {
			return fmt.Errorf("invalid log opt cache-disabled=%s: want true or false: %w", v, errdefs.ErrInvalidArgument)
		}
	}

	// Without their prefix, the cache options are those of a file driver, and go through the same parsers.
	cache := c
	cache.Config = map[string]string{"mode": c.Config["mode"]}
	if v, ok := c.Config["max-buffer-size"]; ok {
		cache.Config["max-buffer-size"] = v
	}

	for _, name := range []string{"max-size", "max-file", "compress"} {
		if v, ok := c.Config["cache-"+name]; ok {
			cache.Config[name] = v
		}
	}

	if err := l.limits(cache.Config); err != nil {
		return err
	}
	if err := l.compression(&cache); err != nil {
		return err
	}

	// logAttrs expands the tag's template. The destination needs a tag even if the user gave none.
	tagged := maps.Clone(c.Config)
	if tagged == nil {
		tagged = map[string]string{}
	}
	tagged["tag"] = cmp.Or(tagged["tag"], "{{.ID}}") // docker's default
	if l.Attrs, err = logAttrs(s, tagged); err != nil {
		return err
	}
	tag := l.Attrs["tag"]
	if c.Config["tag"] == "" {
		delete(l.Attrs, "tag") // logs --details shows only an explicit tag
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

// journalFields returns the fields of docker's journald driver, plus the selected labels and variables.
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

// fieldName converts a label to a journal field name: capitals, digits and non-leading underscores.
func fieldName(name string) string {
	return strings.TrimLeft(strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToUpper(name)), "_")
}
