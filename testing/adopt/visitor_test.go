package adopt

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// get requests a page through the server's port 80, from the client.
func (s *server) get(site, path string) (string, error) {
	return s.getFrom(":80", site, path)
}

func (s *server) getFrom(port, site, path string) (string, error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+s.Addr().String()+port+path, nil)
	if err != nil {
		return "", err
	}
	req.Host = site

	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DialContext: s.client.Dial, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	page, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s%s: %s", site, path, resp.Status)
	}
	return strings.TrimSpace(string(page)), err
}

// awaitPage waits until a site answers, and fails the test if its front page is another.
func (s *server) awaitPage(site, want string) {
	s.t.Helper()
	var page string
	s.lab.Eventually(patient, func() (err error) {
		page, err = s.get(site, "/")
		return err
	})
	if page != want {
		s.t.Errorf("%s shows %q, want %q", site, page, want)
	}
}

// visitor keeps placing numbered orders in the shop.
type visitor struct {
	server *server

	mu       sync.Mutex
	accepted []string
	last     time.Time     // of the last order that was accepted
	longest  time.Duration // between two of those, since the last call of settle
}

func (s *server) startVisitor() *visitor {
	v := &visitor{server: s}
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		pace := time.Tick(100 * time.Millisecond)
		for n := 1; ctx.Err() == nil; n++ {
			if page, _ := s.get("shop.test", "/cgi-bin/order?"+strconv.Itoa(n)); page == "accepted" {
				v.accept(strconv.Itoa(n))
			}
			<-pace
		}
	})
	s.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	v.settle()
	return v
}

func (v *visitor) accept(order string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.last.IsZero() {
		v.longest = max(v.longest, time.Since(v.last))
	}
	v.last = time.Now()
	v.accepted = append(v.accepted, order)
}

func (v *visitor) orders() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.accepted)
}

// settle waits for ten more orders, and checks that the shop has all that were ever accepted. It returns the longest wait since its last call.
func (v *visitor) settle() time.Duration {
	s := v.server
	s.t.Helper()
	before := len(v.orders())
	s.lab.Eventually(patient, func() error {
		if count := len(v.orders()) - before; count < 10 {
			return fmt.Errorf("only %d orders were accepted", count)
		}
		return nil
	})

	accepted := v.orders()
	for place, path := range map[string]string{"the database": "/", "the anonymous volume": "/uploads/orders"} {
		var page string
		s.lab.Eventually(patient, func() (err error) {
			page, err = s.get("shop.test", path)
			return err
		})
		stored := strings.Fields(page)
		if lost := slices.DeleteFunc(slices.Clone(accepted), func(order string) bool { return slices.Contains(stored, order) }); len(lost) > 0 {
			s.t.Fatalf("%s lacks %d of %d accepted orders: %v", place, len(lost), len(accepted), lost)
		}
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	longest := v.longest
	v.longest = 0
	return longest.Round(100 * time.Millisecond)
}
