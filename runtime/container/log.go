package container

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/templates"
	"github.com/docker/go-units"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/runtime/logs"
	"github.com/minictl/minictl/runtime/logs/syslog"
)

// The log drivers. They share one file format, and differ in their options and rotation. journald and syslog also keep
// a local copy for the logs command.
const (
	LogJSON     = "json-file"
	LogLocal    = "local"
	LogJournald = "journald"
	LogSyslog   = "syslog"
	LogNone     = "none"
)

// LogDrivers returns the names of the log drivers, sorted.
func LogDrivers() []string { return []string{LogJournald, LogJSON, LogLocal, LogNone, LogSyslog} }

// Defaults of docker's local driver: 5 files of 20 MB.
const (
	localMaxSize  = 20e6
	localMaxFiles = 5
)

// In non-blocking mode a container never waits for its log. The default buffer size is docker's. The maximum is ours,
// because the buffer is in the shim's memory.
const (
	nonBlocking   = "non-blocking"
	defaultBuffer = 1e6
	maxBuffer     = 1 << 30
)

// Log is the parsed form of a container's log options.
type Log struct {
	logs.Config      // without Dir, which the engine chooses
	None        bool // nothing is stored on this host
}

// NewLog parses a container's log options.
func NewLog(s *Spec) (Log, error) {
	c := &s.HostConfig.LogConfig
	l := Log{None: c.Type == LogNone}
	if l.None {
		return l, nil
	}
	if c.Type != "" && c.Type != LogJSON {
		l.MaxSize, l.MaxFiles, l.Compress = localMaxSize, localMaxFiles, true
	}

	if c.Type == LogJournald || c.Type == LogSyslog {
		return l, l.forwarding(s)
	}
	if err := l.limits(c.Config); err != nil {
		return l, err
	}
	if err := l.compression(c); err != nil {
		return l, err
	}

	attrs, err := logAttrs(s, c.Config)
	l.Attrs = attrs
	return l, err
}

// limits parses the options for rotation and buffering. It reads max-size as docker does: in powers of ten, with -1 for
// no limit.
func (l *Log) limits(o map[string]string) (err error) {
	if v, ok := o["max-size"]; ok && v != "-1" {
		if l.MaxSize, err = units.FromHumanSize(v); err != nil || l.MaxSize <= 0 {
			return fmt.Errorf("invalid log opt max-size=%s: max-size must be a positive number: %w", v, errdefs.ErrInvalidArgument)
		}
	} else if ok {
		l.MaxSize = 0
	}

	if o["mode"] == nonBlocking {
		l.Buffer = defaultBuffer
		if v, ok := o["max-buffer-size"]; ok {
			n, err := units.RAMInBytes(v)
			if err != nil || n < 1 || n > maxBuffer {
				return fmt.Errorf("error parsing option max-buffer-size: invalid size: '%s': %w", v, errdefs.ErrInvalidArgument)
			}
			l.Buffer = int(n)
		}
	}

	if v, ok := o["max-file"]; ok {
		if l.MaxFiles, err = strconv.Atoi(v); err != nil || l.MaxFiles < 1 {
			return fmt.Errorf("invalid log opt max-file=%s: max-file cannot be less than 1: %w", v, errdefs.ErrInvalidArgument)
		}
	}
	return nil
}

// compression parses the option compress. Only rotated files are compressed, so limits must have enabled rotation.
func (l *Log) compression(c *container.LogConfig) (err error) {
	if v, ok := c.Config["compress"]; ok {
		if l.Compress, err = strconv.ParseBool(v); err != nil {
			return fmt.Errorf("invalid log opt compress=%s: want true or false: %w", v, errdefs.ErrInvalidArgument)
		}
	}
	switch {
	case !l.Compress || l.MaxFiles > 1 && l.MaxSize > 0:
		return nil
	case c.Type == LogLocal:
		return fmt.Errorf("compression cannot be enabled when max file count is 1: %w", errdefs.ErrInvalidArgument)
	}
	return fmt.Errorf("compress cannot be true when max-file is less than 2 or max-size is not set: %w", errdefs.ErrInvalidArgument)
}

// logAttrs returns the tag, and the labels and variables that --log-opt selects.
func logAttrs(s *Spec, o map[string]string) (map[string]string, error) {
	attrs := map[string]string{}
	env := map[string]string{}
	for _, kv := range s.Config.Env {
		if k, v, set := strings.Cut(kv, "="); set {
			env[k] = v
		}
	}

	for _, from := range []struct {
		key string
		all map[string]string
	}{{"labels", s.Config.Labels}, {"env", env}} {
		if err := pickAttrs(attrs, from.all, o[from.key], o[from.key+"-regex"]); err != nil {
			return nil, fmt.Errorf("invalid log opt %s-regex: %w: %w", from.key, err, errdefs.ErrInvalidArgument)
		}
	}

	tag, err := logTag(s, o["tag"])
	if err != nil {
		return nil, fmt.Errorf("invalid log opt tag: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	if tag != "" {
		attrs["tag"] = tag
	}
	return attrs, nil
}

// pickAttrs copies the entries of all whose keys are in the comma-separated list or match the pattern.
func pickAttrs(to, all map[string]string, list, pattern string) error {
	for name := range strings.SplitSeq(list, ",") {
		if v, ok := all[name]; ok {
			to[name] = v
		}
	}

	if pattern == "" {
		return nil
	}

	re, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}

	for k, v := range all {
		if re.MatchString(k) {
			to[k] = v
		}
	}
	return nil
}

// shortID is the length of an ID as tables show it, in characters.
const shortID = 12

// tagContext is the data of a tag template. Its method names are docker's.
type tagContext struct{ spec *Spec }

// ID returns the container's short ID.
func (t tagContext) ID() string { return t.spec.Short() }

// FullID returns the container's full ID.
func (t tagContext) FullID() string { return t.spec.ID }

// ContainerID is the same as FullID.
func (t tagContext) ContainerID() string { return t.spec.ID }

// Name returns the container's name.
func (t tagContext) Name() string { return t.spec.Name }

// ContainerName returns the name with a leading slash.
func (t tagContext) ContainerName() string { return "/" + t.spec.Name }

// ImageName returns the image reference as the user wrote it.
func (t tagContext) ImageName() string { return t.spec.Image }

// ImageFullID returns the image's full ID.
func (t tagContext) ImageFullID() string { return t.spec.ImageID }

// ImageID returns the image's short ID.
func (t tagContext) ImageID() string {
	id := strings.TrimPrefix(t.spec.ImageID, "sha256:")
	return id[:min(shortID, len(id))]
}

// Command returns the whole command line.
func (t tagContext) Command() string { return strings.Join(t.spec.Args(), " ") }

// DaemonName returns the same name as in docker.
func (t tagContext) DaemonName() string { return "docker" }

// maxTag bounds a tag template and its output, in bytes, because the template is client input.
const maxTag = 1024

func logTag(s *Spec, format string) (string, error) {
	if format == "" {
		return "", nil
	}
	if len(format) > maxTag {
		return "", fmt.Errorf("longer than %d bytes", maxTag)
	}

	t, err := templates.New("log-tag").Funcs(template.FuncMap{"pad": pad}).Parse(format)
	if err != nil {
		return "", err
	}

	var out bytes.Buffer
	if err := t.Execute(&out, tagContext{s}); err != nil {
		return "", err
	}
	if out.Len() > maxTag {
		return "", fmt.Errorf("it comes out longer than %d bytes", maxTag)
	}
	return out.String(), nil
}

// pad is docker's template function, with a bound.
func pad(text string, before, after int) (string, error) {
	if before < 0 || after < 0 || before > maxTag || after > maxTag {
		return "", fmt.Errorf("pad by %d and %d: want 0 to %d", before, after, maxTag)
	}
	if text == "" {
		return "", nil
	}
	return strings.Repeat(" ", before) + text + strings.Repeat(" ", after), nil
}

// validateLog rejects options that the driver does not know, with docker's error texts.
func validateLog(c *container.LogConfig) error {
	known := []string{"mode", "max-buffer-size"}
	attrs := []string{"labels", "labels-regex", "env", "env-regex", "tag"}
	rotation := []string{"max-size", "max-file", "compress"}
	switch c.Type {
	case "", LogJSON:
		known = slices.Concat(known, rotation, attrs)
	case LogLocal:
		known = append(known, rotation...)
	case LogJournald:
		known = slices.Concat(known, cacheOptions(), attrs)
	case LogSyslog:
		known = slices.Concat(known, cacheOptions(), attrs, syslog.Options())
	case LogNone:
		known = nil
	default:
		return nil // Unsupported reports unknown drivers
	}

	for _, k := range slices.Sorted(maps.Keys(c.Config)) {
		if !slices.Contains(known, k) {
			return fmt.Errorf("unknown log opt '%s' for %s log driver: %w", k, orJSON(c.Type), errdefs.ErrInvalidArgument)
		}
	}

	switch m := c.Config["mode"]; m {
	case "", "blocking", nonBlocking:
	default:
		return fmt.Errorf("logger: logging mode not supported: %s: %w", m, errdefs.ErrInvalidArgument)
	}

	if _, ok := c.Config["max-buffer-size"]; ok && c.Config["mode"] != nonBlocking {
		return fmt.Errorf("logger: max-buffer-size option is only supported with 'mode=non-blocking': %w", errdefs.ErrInvalidArgument)
	}
	return nil
}

// CheckLog validates a log configuration independently of any container.
func CheckLog(c container.LogConfig) error {
	var unknown names
	unknown.log(&c)
	if len(unknown) > 0 {
		return fmt.Errorf("no log driver named %q: there are %s: %w", c.Type, strings.Join(LogDrivers(), ", "), errdefs.ErrInvalidArgument)
	}
	if err := validateLog(&c); err != nil {
		return err
	}
	// Check the options' values by parsing them for a dummy container.
	_, err := NewLog(&Spec{ID: strings.Repeat("0", 64), Config: &container.Config{}, HostConfig: &container.HostConfig{LogConfig: c}})
	return err
}

// DefaultLog applies the default log driver. The default options apply only if the container uses that driver. A log that
// would grow without end is rotated.
func DefaultLog(c *container.LogConfig, def container.LogConfig) {
	def.Type = orJSON(def.Type)
	if c.Type == "" {
		c.Type = def.Type
	}
	own := c.Config
	c.Config = map[string]string{} // never null, as docker shows it
	if c.Type == def.Type {
		maps.Copy(c.Config, def.Config)
	}
	maps.Copy(c.Config, own)

	if c.Type == LogJSON && c.Config["max-size"] == "" { // the other drivers have limits of their own
		c.Config["max-size"] = "10m"
		c.Config["max-file"] = cmp.Or(c.Config["max-file"], "5")
	}
}

func orJSON(driver string) string {
	if driver == "" {
		return LogJSON
	}
	return driver
}

// log adds --log-driver to n, a list of unsupported flags for an error message, if the driver is unknown.
func (n *names) log(c *container.LogConfig) {
	n.add(c.Type != "" && !slices.Contains(LogDrivers(), c.Type), "--log-driver "+c.Type)
}
