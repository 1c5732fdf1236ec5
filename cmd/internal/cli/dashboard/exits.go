package dashboard

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// lastLines has the output before an exit. The page finds the exit's mark by Time and Replica, which are those of api.StatsEvent.
type lastLines struct {
	Time    time.Time
	Replica string
	Log     []string
}

// serveExits sends the browser the last lines for the charts' marks of exits.
func (s *server) serveExits(w http.ResponseWriter, r *http.Request) {
	req := api.ExitsRequest{Service: r.URL.Query().Get("service"), Logs: true}
	req.Since, _ = time.Parse(time.RFC3339, r.URL.Query().Get("since")) // without it, the whole week
	history, err := s.daemon.Exits(r.Context(), req)
	if err != nil {
		http.Error(w, apierror.Sentence(err), http.StatusBadGateway)
		return
	}

	all := []lastLines{}
	for _, exit := range history.Exits {
		all = append(all, lastLines{Time: exit.First, Replica: exit.Replica(), Log: exit.Log})
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(all) // the browser may have gone
}
