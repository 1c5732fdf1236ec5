package daily

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
)

// sshRoundTrip is the distance between the laptop and the hosts.
const sshRoundTrip = 40 * time.Millisecond

// waitLimit bounds every wait, with room for a busy machine.
const waitLimit = 2 * time.Minute

// newSession builds a lab with the side's engine and client.
func newSession(tb lab.TB, results *partResults, sd side, size int, seed uint64) *Session {
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)

	s := &Session{TB: tb, Engine: sd.engine, Interface: sd.via, Size: size, Rand: rand.NewChaCha8(key), Lab: lab.New(tb), results: results}
	s.Dir = filepath.Join(s.Lab.Dir(), "project")
	s.Check(os.Mkdir(s.Dir, 0o755))

	hosts := max(results.part.Hosts, 1)
	if s.Engine == Docker {
		hosts = 1
	}
	for i := range hosts {
		s.Hosts = append(s.Hosts, s.Lab.Host(fmt.Sprint("host", i+1)))
	}

	s.Machine = s.Hosts[0]
	if s.Interface == SSH {
		s.Machine = s.Lab.Client("laptop")
		s.Lab.Distance(s.Machine, sshRoundTrip/2, 0)
	}

	switch s.Engine {
	case Minictl:
		s.startMinictl()
		s.setUpClient(lab.Socket)
	case Docker:
		s.startDocker()
		s.setUpClient(dockerd.Socket)
	}
	return s
}

// Unpacked returns the path of a program or image below the checkout's bin.
func (s *Session) Unpacked(name string) string {
	path, err := lab.Unpacked(name)
	s.Check(err)
	return path
}

func (s *Session) startMinictl() {
	first := s.Hosts[0]
	first.Daemon()
	first.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	token := strings.TrimSpace(first.MustMinictl("cluster", "token", "-q"))
	for _, h := range s.Hosts[1:] {
		h.Daemon()
		h.MustMinictl("cluster", "join", "--token", token, first.Addr().String())
	}

	for _, h := range s.Hosts {
		h.MustMinictl("load", "-q", "-i", s.Unpacked("images/busybox.tar"))
	}
}

func (s *Session) startDocker() {
	engine, err := dockerd.Trixie.Start(s.Hosts[0])
	s.Check(err)
	_, err = engine.Run("load", "-q", "-i", s.Unpacked("images/busybox.tar"))
	s.Check(err)
}

// setUpClient chooses the client, and points it at the engine that has this socket on the first host.
func (s *Session) setUpClient(socket string) {
	if s.HasMinictlClient() {
		program, err := lab.Binary()
		s.Check(err)
		s.client = program
	} else {
		dir, err := dockerd.Trixie.Dir()
		s.Check(err)
		s.client = filepath.Join(dir, "usr/bin/docker")
	}

	config := filepath.Join(s.Lab.Dir(), "client")
	s.Check(os.Mkdir(config, 0o755))
	s.env = []string{"CLI=" + s.client, "DOCKER_CONFIG=" + config}
	if !s.HasMinictlClient() {
		s.Check(os.Symlink(s.Unpacked("cli-plugins"), filepath.Join(config, "cli-plugins")))
	}

	switch {
	case s.Interface == SSH:
		s.useSSHContext(socket)
	case !s.HasMinictlClient():
		s.env = append(s.env, "DOCKER_HOST=unix://"+socket)
	}

	// minictl's client unpacks a part of itself at the first command that needs it.
	s.Run("compose", "version")
}

// useSSHContext starts sshd on the first host, and logs in. All commands share that login, as with ssh's ControlPersist.
func (s *Session) useSSHContext(socket string) {
	const port = "22"
	server := s.Hosts[0]
	wrapperDir := sshd.Prepare(s, server, sshd.Config{
		Program:       s.Unpacked("sshd/sshd"),
		Dir:           filepath.Join(s.Lab.Dir(), "sshd"),
		Port:          port,
		Path:          filepath.Dir(s.client) + ":" + os.Getenv("PATH"),
		Socket:        socket,
		ServerOptions: "MaxSessions 1000\n", // Docker's compose opens one for each service
		ClientOptions: "ControlPath /run/ssh-login\n",
	})
	sshd.Restart(s, s.Lab, wrapperDir, port, server)
	s.env = append(s.env, "PATH="+wrapperDir+":"+os.Getenv("PATH"))

	target := "root@" + server.Addr().String()
	s.Machine.Start(filepath.Join(wrapperDir, "ssh"), "-M", "-N", target)
	s.Lab.Eventually(waitLimit, func() error {
		_, err := os.Stat(s.Machine.Path("/run/ssh-login"))
		return err
	})

	s.Run("context", "create", "server", "--docker", "host=ssh://"+target)
	s.Run("context", "use", "server")
}
