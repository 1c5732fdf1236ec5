package userspace

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/containerd/errdefs"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// FuzzParse: an answer gives a device or an error. Neither holds the private key.
func FuzzParse(f *testing.F) {
	key := strings.Repeat("5e", 32)
	f.Add("private_key=" + key + "\nlisten_port=7947\npublic_key=" + key + "\nendpoint=[::1]:1\nallowed_ip=248.0.0.0/8\nrx_bytes=1\nerrno=0")
	f.Add("private_key=" + key + "5\nerrno=0")
	f.Add("allowed_ip=\nerrno=-98")

	f.Fuzz(func(t *testing.T, answer string) {
		d, err := parse(strings.Split(answer, "\n"))
		if (d == nil) == (err == nil) || d != nil && d.PrivateKey != (wgtypes.Key{}) || err != nil && strings.Contains(err.Error(), key) {
			t.Errorf("%+v, %v", d, err)
		}
	})
}

func TestErrors(t *testing.T) {
	if _, err := parse([]string{"errno=-98"}); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a refusal: %v", err)
	}
	if _, err := parse([]string{"listen_port=1"}); err == nil {
		t.Error("half an answer is accepted")
	}
	if _, err := (Process{Dir: t.TempDir()}).Device(t.Context()); !errdefs.IsUnavailable(err) {
		t.Errorf("without a process: %v", err)
	}
	if _, err := createTun(filepath.Join(t.TempDir(), "tun"), "x"); err == nil || !strings.Contains(err.Error(), "modprobe tun") {
		t.Errorf("without the TUN device: %v", err)
	}
}
