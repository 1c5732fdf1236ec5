package daily

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/registry"
)

const spreadHosts = 3

// spreadPart times the way of an image from its build to a container on each of three hosts. Docker's goes through a registry.
func spreadPart() Part {
	return Part{Name: "build-spread", Usual: 50, Unit: "MB", Hosts: spreadHosts, Interfaces: []Interface{CLI}, Run: timeSpread}
}

func timeSpread(s *Session) {
	name, socket := "app", lab.Socket
	if s.Engine == Docker {
		name, socket = s.startDockersWithRegistry()+"/app", dockerd.Socket
	}

	s.warmBuilder()
	s.WriteFile("Dockerfile", "FROM busybox\nCOPY data /data\nCOPY main.js /\n")
	s.WriteTree("data", s.Size/5, 5*megabyte)

	for version, title := range []string{"a new image to three hosts", "a changed layer to three hosts"} {
		tag, content := fmt.Sprint(name, ":", version), s.Data(megabyte)
		s.WriteFile("main.js", string(content))
		syscall.Sync()

		outputs := make([]string, len(s.Hosts))
		s.Measure(Row{title, asFast}, func() {
			s.Run("build", "-t", tag, ".")
			if s.Engine == Docker {
				s.Run("push", tag)
			}

			var runs sync.WaitGroup
			for i, h := range s.Hosts {
				runs.Go(func() {
					stdout, stderr, _ := h.Run(context.Background(), s.client, "-H", "unix://"+socket, "run", "--rm", tag, "sha256sum", "/main.js")
					outputs[i] = stdout + stderr
				})
			}
			runs.Wait()
		})

		for _, out := range outputs {
			if !strings.HasPrefix(out, fmt.Sprintf("%x ", sha256.Sum256(content))) {
				s.Fatalf("a host does not run %s:\n%s", tag, out)
			}
		}
	}
}

// startDockersWithRegistry adds the further hosts to Docker's session, and returns the address of a registry on the first.
func (s *Session) startDockersWithRegistry() string {
	for len(s.Hosts) < spreadHosts {
		h := s.Lab.Host(fmt.Sprint("host", len(s.Hosts)+1))
		engine, err := dockerd.Trixie.Start(h)
		s.Check(err)
		_, err = engine.Run("load", "-q", "-i", s.Unpacked("images/busybox.tar"))
		s.Check(err)
		s.Hosts = append(s.Hosts, h)
	}

	first, dir := s.Hosts[0], filepath.Join(s.Lab.Dir(), "registry")
	s.Check(os.Mkdir(dir, 0o755))
	addr := net.JoinHostPort(first.Addr().String(), "5000")
	reg, err := registry.Prepare(context.Background(), dir, registry.Options{Listen: addr, TLS: true})
	s.Check(err)
	first.Start(reg.Args()...)

	for _, h := range s.Hosts {
		certs := h.Path("/etc/docker/certs.d/" + reg.Addr)
		s.Check(os.MkdirAll(certs, 0o755))
		s.Check(os.WriteFile(filepath.Join(certs, "ca.crt"), reg.CA, 0o644))
	}
	s.Lab.Eventually(waitLimit, func() error {
		if _, stderr, code := first.Run(context.Background(), "curl", "-sSk", "https://"+reg.Addr+"/v2/"); code != 0 {
			return fmt.Errorf("reach the registry: %s", stderr)
		}
		return nil
	})
	return reg.Addr
}
