// Package template expands per-task placeholders, such as {{.Task.Slot}}, in specs, secrets and configs.
//
// The type and field names are docker's, because they appear in text/template's errors, which clients match on.
package template

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/template"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// maxText bounds a template's output at the size of the largest config.
const maxText = 1024000

// Platform is a host's architecture and operating system.
type Platform struct {
	Architecture string
	OS           string
}

// Context is the data of a template. The types of its fields must have no methods, which a template could call.
type Context struct {
	Service struct {
		ID     string
		Name   string
		Labels map[string]string
	}

	Node struct {
		ID       string
		Hostname string
		Platform Platform
	}

	Task struct {
		ID   string
		Name string
		Slot string
	}
}

// New returns a task's context on the given host.
func New(t *object.Task, hostname string, p Platform) *Context {
	c := &Context{}
	c.Service.ID, c.Service.Name, c.Service.Labels = t.Service, t.Name, t.Labels
	c.Node.ID, c.Node.Hostname, c.Node.Platform = t.Node, hostname, p
	c.Task.ID, c.Task.Name, c.Task.Slot = t.DockerID(), t.ContainerName(), t.Place()
	return c
}

// Expand expands the templates in text.
func (c *Context) Expand(text string) (string, error) { return expand(text, c, nil) }

func expand(text string, data any, more template.FuncMap) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}

	funcs := template.FuncMap{"join": func(s ...string) (string, error) {
		if len(s) == 0 {
			return "", errors.New("join wants a separator")
		}
		return strings.Join(s[1:], s[0]), nil
	}}
	maps.Copy(funcs, more)
	t, err := template.New("expansion").Option("missingkey=error").Funcs(funcs).Parse(text)
	if err != nil {
		return "", err
	}

	var out bounded
	if err := t.Execute(&out, data); err != nil {
		return "", err
	}
	return out.String(), nil
}

// bounded is a buffer limited to maxText.
type bounded struct{ bytes.Buffer }

// Write implements io.Writer.
func (b *bounded) Write(p []byte) (int, error) {
	if b.Len()+len(p) > maxText {
		return 0, fmt.Errorf("it becomes longer than %d bytes", maxText)
	}
	return b.Buffer.Write(p)
}

// Container returns a copy of spec with templates expanded in environment values, mounts (source, target, labels,
// driver options) and the host name.
func (c *Context) Container(spec *swarm.ContainerSpec) (*swarm.ContainerSpec, error) {
	out := *spec
	var err error
	if out.Env, err = c.env(spec.Env); err != nil {
		return nil, fmt.Errorf("expanding env failed: %w", err)
	}

	out.Mounts = slices.Clone(spec.Mounts)
	for i := range out.Mounts {
		if err := c.mount(&out.Mounts[i]); err != nil {
			return nil, fmt.Errorf("expanding mounts failed: %w", err)
		}
	}

	if out.Hostname, err = c.Expand(spec.Hostname); err != nil {
		return nil, fmt.Errorf("expanding hostname failed: %w", err)
	}
	return &out, nil
}

func (c *Context) env(all []string) ([]string, error) {
	out := slices.Clone(all)
	for i, e := range out {
		name, value, ok := strings.Cut(e, "=")
		if !ok {
			continue
		}
		value, err := c.Expand(value)
		if err != nil {
			return nil, fmt.Errorf("expanding env %q: %w", e, err)
		}
		out[i] = name + "=" + value
	}
	return out, nil
}

func (c *Context) mount(m *mount.Mount) (err error) {
	source, target := m.Source, m.Target
	if m.Source, err = c.Expand(source); err != nil {
		return fmt.Errorf("expanding mount source %q: %w", source, err)
	}
	if m.Target, err = c.Expand(target); err != nil {
		return fmt.Errorf("expanding mount target %q: %w", target, err)
	}
	if m.VolumeOptions == nil {
		return nil
	}

	v := *m.VolumeOptions
	m.VolumeOptions = &v
	if v.Labels, err = c.values(v.Labels); err != nil {
		return fmt.Errorf("expanding volume labels: %w", err)
	}
	if v.DriverConfig == nil {
		return nil
	}
	d := *v.DriverConfig
	v.DriverConfig = &d
	if d.Options, err = c.values(d.Options); err != nil {
		return fmt.Errorf("expanding volume driver config: %w", err)
	}
	return nil
}

func (c *Context) values(m map[string]string) (map[string]string, error) {
	out := maps.Clone(m)
	for _, k := range slices.Sorted(maps.Keys(m)) {
		v, err := c.Expand(m[k])
		if err != nil {
			return nil, fmt.Errorf("expanding map entry %q=%q: %w", k, m[k], err)
		}
		out[k] = v
	}
	return out, nil
}

// Check validates a container's templates against a dummy task, with docker's error texts.
func Check(spec *swarm.ContainerSpec) error {
	t := &object.Task{ID: "taskid", Service: "serviceid", Name: "servicename", Node: "nodeid", Slot: 1}
	_, err := New(t, "nodeHostname", Platform{Architecture: "architecture", OS: "os"}).Container(spec)
	return err
}

// Lookup finds a secret or a config of the task by the name of its file.
type Lookup func(target string) (string, error)

// PayloadContext is docker's name for the Context of templated secrets and configs.
type PayloadContext struct{ Context }

// File expands a secret or config. Its template may also call the functions secret, config and env.
func (c *Context) File(content string, secret, config Lookup, env []string) (string, error) {
	return expand(content, &PayloadContext{*c}, template.FuncMap{
		"secret": secret, "config": config, "env": func(name string) string {
			for _, e := range env {
				if k, v, ok := strings.Cut(e, "="); ok && k == name {
					return v
				}
			}
			return ""
		},
	})
}
