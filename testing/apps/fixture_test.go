package apps

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

func TestMain(m *testing.M) { lab.Main(m) }

// patient is the timeout for anything to happen on a busy machine.
const patient = 3 * time.Minute

// site is a cluster of three hosts, and a client outside it.
type site struct {
	*lab.Lab
	t     *testing.T
	hosts []*lab.Host
	web   *http.Client
}

// newSite loads images from bin/images on the first host.
func newSite(t *testing.T, images ...string) *site {
	t.Helper()
	return newSiteOf(t, 3, images...)
}

func newSiteOf(t *testing.T, hosts int, images ...string) *site {
	t.Helper()
	s := &site{Lab: lab.New(t), t: t}
	s.web = &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DialContext: s.Client("client").Dial, MaxIdleConnsPerHost: 10}}

	s.hosts = []*lab.Host{s.Host("host1")}
	s.hosts[0].Daemon()
	s.minictl("cluster", "init", "--advertise-addr", "eth0")
	for i := 2; i <= hosts; i++ {
		s.join(fmt.Sprint("host", i))
	}

	for _, image := range images {
		s.minictl("load", "-q", "-i", abs(t, "../../bin/images/"+image+".tar"))
	}
	return s
}

// join adds a host.
func (s *site) join(name string) {
	s.t.Helper()
	h := s.Host(name)
	h.Daemon()
	h.MustMinictl("cluster", "join", "--token", s.minictl("cluster", "token", "-q"), s.hosts[0].Addr().String())
	s.hosts = append(s.hosts, h)
}

func (s *site) minictl(args ...string) string {
	s.t.Helper()
	return strings.TrimSpace(s.hosts[0].MustMinictl(args...))
}

// deploy deploys the stack in testdata/NAME.yml.
func (s *site) deploy(name string) {
	s.t.Helper()
	s.minictl("stack", "deploy", "--detach", "-c", abs(s.t, "testdata/"+name+".yml"), name)
}

// restartDaemons does what an upgrade does.
func (s *site) restartDaemons() {
	s.t.Helper()
	for _, h := range s.hosts {
		h.StopDaemon()
		h.RestartDaemon()
	}
}

// ask sends a request to ":PORT/PATH" on a host, and returns the page.
func (s *site) ask(h *lab.Host, method, where, body string) (string, error) {
	req, err := http.NewRequest(method, "http://"+h.Addr().String()+where, strings.NewReader(body))
	if err != nil {
		return "", err
	}

	resp, err := s.web.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	page, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, req.URL, resp.Status, page)
	}
	return string(page), err
}

// await waits until every host's answer contains want.
func (s *site) await(method, where, body, want string) {
	s.t.Helper()
	for _, h := range s.hosts {
		s.Eventually(patient, func() error {
			page, err := s.ask(h, method, where, body)
			if err == nil && !strings.Contains(page, want) {
				err = fmt.Errorf("%s%s: no %q in %s", h.Name(), where, want, page)
			}
			return err
		})
	}
}

func abs(t *testing.T, file string) string {
	t.Helper()
	path, err := filepath.Abs(file)
	if err != nil {
		t.Fatal(err)
	}
	return path
}
