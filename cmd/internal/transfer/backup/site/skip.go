package site

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
)

// Skip takes a volume, a service or "images" out of the manifest, so that one damaged part does not keep the rest from coming back.
func (m *Manifest) Skip(name string) error {
	isService := func(service *object.Service) bool { return service.Spec.Name == name }
	switch {
	case slices.ContainsFunc(m.Copies, func(saved snapshot.Exported) bool { return slices.Contains(saved.Names(), name) }):
		for i := range m.Copies {
			m.Copies[i].Volumes = slices.DeleteFunc(m.Copies[i].Volumes, func(vol snapshot.ExportedVolume) bool { return vol.Name == name })
		}
		m.Copies = slices.DeleteFunc(m.Copies, func(saved snapshot.Exported) bool { return len(saved.Volumes) == 0 })
	case slices.ContainsFunc(m.Services, isService):
		return m.skipService(name)
	case name == "images":
		m.Images = nil
	default:
		return fmt.Errorf("cannot skip %.80q: the backup has no such volume or service", name)
	}
	return nil
}

// skipService removes a service, also from its stack's releases. Otherwise a rollback would create the service.
func (m *Manifest) skipService(name string) error {
	m.Services = slices.DeleteFunc(m.Services, func(service *object.Service) bool { return service.Spec.Name == name })
	for i, record := range m.Records {
		if keyspace.Kind(record.Key) != object.KeyRelease {
			continue
		}
		release, err := object.Unpack[object.Release](record.Value)
		if err != nil {
			return fmt.Errorf("read %s: %w", record.Key, err)
		}

		release.Services = slices.DeleteFunc(release.Services, func(service api.ReleaseService) bool { return service.Spec.Name == name })
		put, err := object.Pack(record.Key, release)
		if err != nil {
			return err
		}
		m.Records[i].Value = put.Value
	}
	return nil
}
