package api

import "net/http"

// Binding says which copy of a local volume a replica runs on. It is a minictl extension.
type Binding struct {
	Service  string // name
	Replica  string // db.1
	Volume   string
	VolumeID string // empty until the host has created the volume
	Node     string // name
	NodeID   string
	Status   string // "bound", or a few words on why the replica does not use it
}

// BindRequest is the body of POST /services/{id}/bind.
type BindRequest struct {
	Slot  int // 0 if the service has one replica, or one on each host
	Node  string
	Empty bool // the node may lack the volumes
}

func (s *server) bindingList(w http.ResponseWriter, c *call) error {
	all, err := s.Service.BindingList(c.Context(), c.query["service"])
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, all)
}

func (s *server) serviceBind(w http.ResponseWriter, c *call) error {
	var req BindRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	made, err := s.Service.ServiceBind(c.Context(), c.name, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, made)
}
