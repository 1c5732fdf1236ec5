package server

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *server) bindingList(w http.ResponseWriter, c *call) error {
	all, err := s.Service.BindingList(c.Context(), c.query["service"])
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, all)
}

func (s *server) serviceBind(w http.ResponseWriter, c *call) error {
	var req api.BindRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	made, err := s.Service.ServiceBind(c.Context(), c.name, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, made)
}
