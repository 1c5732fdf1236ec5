package config

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/minictl/minictl/runtime/container"
)

// Files written for dockerd are accepted, with a warning for each key that has no effect.
func TestForeignFiles(t *testing.T) {
	for _, c := range []struct{ name, file, notes string }{
		{"a server's", `{"live-restore": true, "storage-driver": "overlay2", "experimental": false, "features": {"buildkit": true}, "max-concurrent-downloads": 3,
			"log-level": "info", "default-runtime": "runc", "exec-opts": ["native.cgroupdriver=systemd"]}`,
			"exec-opts native.cgroupdriver=systemd has no effect: containers' cgroups are made below minictl/ without systemd"},
		{"a cluster node's", `{"exec-opts": ["native.cgroupdriver=cgroupfs"], "log-driver": "json-file", "log-opts": {"max-size": "100m"}, "storage-opts": ["overlay2.override_kernel_check=true"]}`, ""},
		{"a graphics host's", `{"runtimes": {"nvidia": {"path": "nvidia-container-runtime", "runtimeArgs": []}}, "features": {"cdi": true}}`, ""},
		{"a sandbox's", `{"runtimes": {"runsc": {"path": "runsc"}}}`,
			`runtimes runsc={"path":"runsc"} has no effect: containers run with runc or crun; one that asks for another runtime is refused`},
		{"a builder's", `{"builder": {"gc": {"enabled": true, "defaultKeepStorage": "20GB"}}, "experimental": true}`, "builder gc={"},
		{"empty values", `{"authorization-plugins": [], "bridge": "", "userns-remap": "", "selinux-enabled": false, "runtimes": {}, "cpu-rt-period": 0, "swarm-default-advertise-addr": ""}`, ""},
		{"a registry with its scheme", `{"insecure-registries": ["http://reg.example.com:5000", "HTTPS://r2/", "10.0.0.0/8"]}`,
			"insecure registry http://reg.example.com:5000 should not contain 'http://': reg.example.com:5000 is meant"},
		{"a key twice", "{\"mtu\": 1400,\n\"mtu\": 1300}", `duplicate field "mtu": the last value wins`},
	} {
		cfg, err := load(t, c.file)
		if got := strings.Join(cfg.Notes, "\n"); err != nil || c.notes == "" && got != "" || !strings.Contains(got, c.notes) {
			t.Errorf("%s: %v\n%s\nwant\n%s", c.name, err, got, c.notes)
		}
	}

	cfg, err := load(t, `{"insecure-registries": ["http://reg.example.com:5000", "HTTPS://r2/"]}`)
	if got := cfg.Registries.Insecure; err != nil || !slices.Equal(got, []string{"reg.example.com:5000", "r2"}) {
		t.Errorf("insecure registries: %q, %v", got, err)
	}
}

// A command line written for dockerd is treated like its file.
func TestForeignFlags(t *testing.T) {
	for line, want := range map[string]string{
		"--ip-forward-no-drop --live-restore -s overlay2 --feature buildkit --add-runtime crun=/bin/crun --shutdown-timeout 15": "[] <nil>",

		"--exec-opt a --exec-opt b":  "[--exec-opt a, b has no effect: containers' cgroups are made below minictl/ without systemd] <nil>",
		"--userns-remap default":     "[] --userns-remap: default is not supported",
		"--authorization-plugin opa": "[] --authorization-plugin: opa is not supported",
		"--raw-logs":                 "both as a flag and in the configuration file: raw-logs",
	} {
		cfg, err := load(t, `{"raw-logs": true}`, strings.Fields(line)...)
		if got := fmt.Sprint(cfg.Notes, err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

// TestSavedFiles reads one file as editors and shells save it.
func TestSavedFiles(t *testing.T) {
	const text = "{\r\n  \"debug\": true,\r\n  \"labels\": [\"place=Büro\"]\r\n}\r\n"
	wide := "\xff\xfe"
	for _, u := range utf16.Encode([]rune(text)) {
		wide = string(binary.LittleEndian.AppendUint16([]byte(wide), u))
	}
	for name, saved := range map[string]string{"Windows": text, "a mark": "\ufeff" + text, "UTF-16": wide, "a mark alone": "\ufeff"} {
		cfg, err := load(t, saved)
		if want := name != "a mark alone"; err != nil || cfg.Debug != want || want && cfg.Labels[0] != "place=Büro" {
			t.Errorf("%s: %t, %q, %v", name, cfg.Debug, cfg.Labels, err)
		}
	}
	if _, err := load(t, "{\n\"labels\": [\"place=B\xfcro\"]}"); err == nil || !strings.Contains(err.Error(), "daemon.json: line 2: the text is not UTF-8") {
		t.Errorf("another encoding: %v", err)
	}
}

// The file and the flags yield the same container defaults.
func TestContainerDefaults(t *testing.T) {
	for file, args := range map[string]string{
		`{"default-ulimits": {"nofile": {"Name": "nofile", "Hard": 64000, "Soft": 32000}, "nproc": {"Soft": 5, "Hard": 6}}, "default-shm-size": "128M", "default-ipc-mode": "shareable",
			"default-cgroupns-mode": "private", "cgroup-parent": "/p", "init": true, "no-new-privileges": true, "seccomp-profile": "unconfined", "default-stop-timeout": 30,
			"host-gateway-ips": ["10.0.0.1", "fd00::1"]}`: "",
		"{}": "--default-ulimit nofile=32000:64000 --default-ulimit nproc=5:6 --default-shm-size 128m --default-ipc-mode shareable --default-cgroupns-mode private --cgroup-parent /p " +
			"--init --no-new-privileges --seccomp-profile unconfined --default-stop-timeout 30 --host-gateway-ip 10.0.0.1 --host-gateway-ip fd00::1",
	} {
		cfg, err := load(t, file, strings.Fields(args)...)
		if err != nil {
			t.Fatal(err)
		}
		d := cfg.Containers.Defaults
		got := fmt.Sprintf("%v %d %s %s %s %t %t %s %d %v", d.Ulimits, d.ShmSize, d.IPC, d.Cgroupns, d.CgroupParent, d.Init, d.NoNewPrivileges, d.Seccomp, *d.StopTimeout, d.HostGateway)
		if want := "[nofile=32000:64000 nproc=5:6] 134217728 shareable private /p true true unconfined 30 [10.0.0.1 fd00::1]"; got != want {
			t.Errorf("%s %s:\n%s, want\n%s", file, args, got, want)
		}
	}

	cfg, err := load(t, `{"host-gateway-ip": "10.0.0.1", "proxies": {"http-proxy": "http://p:3128", "no-proxy": "lan"}}`)
	if err != nil || len(cfg.Containers.Defaults.HostGateway) != 1 || cfg.Proxies != (Proxies{HTTP: "http://p:3128", No: "lan"}) {
		t.Errorf("dockerd's second forms: %+v, %+v, %v", cfg.Containers.Defaults, cfg.Proxies, err)
	}
	cfg, err = load(t, `{}`)
	if d := cfg.Containers.Defaults; err != nil || fmt.Sprint(d) != fmt.Sprint(container.Defaults{}) {
		t.Errorf("nothing said: %+v, %v", d, err)
	}
}
