package cdi

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/wait"
)

const oneGPU = `cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
  - name: "0"
    containerEdits: {deviceNodes: [{path: /dev/nvidia0, hostPath: /dev/null}]}
`

func writeSpec(t *testing.T, dir, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "nvidia.yaml"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestInjectNamesTheCause(t *testing.T) {
	for _, c := range []struct{ name, file, want string }{
		{"a good file", oneGPU, ""},
		{"saved on Windows", "\ufeff" + strings.ReplaceAll(oneGPU, "\n", "\r\n"), ""},
		{"another GPU", strings.Replace(oneGPU, `"0"`, `"1"`, 1), "needs an NVIDIA GPU, and this host has only nvidia.com/gpu=1"},
		{"an empty file", "", "nvidia.yaml: failed to load"},
		{"a misspelled key", oneGPU + "knid: a", "field knid not found"},
		{"an empty entry", oneGPU + "containerEdits: {mounts: [null]}", "mounts has an empty entry"},
		{"no driver", strings.Replace(oneGPU, "/dev/null", "/dev/gone", 1), "check that its driver is loaded"},
		{"an upgraded driver", oneGPU + "containerEdits: {mounts: [{hostPath: /gone.so.1, containerPath: /a, options: [rbind]}]}",
			"/gone.so.1 does not exist"},
	} {
		dir := t.TempDir()
		writeSpec(t, dir, c.file)

		spec := &specs.Spec{Linux: &specs.Linux{}}
		_, err := New([]string{dir}).Inject(spec, []container.DeviceRequest{{Driver: "nvidia", Count: 1}})
		if c.want == "" && (err != nil || len(spec.Linux.Devices) != 1) {
			t.Errorf("%s: %+v, %v", c.name, spec.Linux.Devices, err)
		}
		if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

func TestAMalformedFileLeavesOtherDevicesUsable(t *testing.T) {
	good := t.TempDir()
	writeSpec(t, good, oneGPU)

	for _, list := range []string{"deviceNodes", "netDevices", "hooks", "mounts"} {
		bad := t.TempDir()
		writeSpec(t, bad, "{cdiVersion: 1.1.0, kind: example.com/dev, devices: [{name: a, containerEdits: {"+list+": [null]}}]}")

		names, problems := New([]string{bad, good}).List()
		if len(names) != 1 || len(problems) != 1 || !strings.Contains(problems[0], list+" has an empty entry") {
			t.Errorf("%s: got the devices %q and the problems %q", list, names, problems)
		}
	}
}

func TestFollow(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		registry := New([]string{dir})
		announcements := make(chan string, 10)
		go registry.Follow(t.Context(), func(names []string) { announcements <- "[" + strings.Join(names, " ") + "]" })

		expect := func(when string, within time.Duration, want string) {
			t.Helper()
			wait.Sleep(t.Context(), within)
			got := ""
			for len(announcements) > 0 {
				got += <-announcements
			}
			if got != want {
				t.Errorf("%s: announced %q, want %q", when, got, want)
			}
		}

		expect("at boot", time.Minute, "[]")
		writeSpec(t, dir, oneGPU)
		expect("after a slow driver", time.Hour, "[nvidia.com/gpu=0]")

		writeSpec(t, dir, "")
		expect("while idle", time.Hour, "")
		registry.List()
		expect("after a use", time.Minute, "[]")
		writeSpec(t, dir, oneGPU)
		expect("after the driver's upgrade", time.Minute, "[nvidia.com/gpu=0]")
	})
}

// A panic of the library would end the daemon.
func FuzzList(f *testing.F) {
	f.Add(oneGPU)
	f.Add(oneGPU + "annotations: {a/b: c}\ncontainerEdits: {env: [A=b], hooks: [{hookName: prestart, path: /a}], intelRdt: {closID: a}}")
	f.Add("{cdiVersion: 1.1.0, kind: a/b, devices: [null, {name: a, containerEdits: {netDevices: [{name: a}], mounts: [{}]}}]}")
	f.Fuzz(func(t *testing.T, file string) {
		dir := t.TempDir()
		writeSpec(t, dir, file)
		if names, problems := New([]string{dir}).List(); len(names) == 0 && len(problems) == 0 {
			t.Error("the file has neither a device nor a problem")
		}
	})
}
