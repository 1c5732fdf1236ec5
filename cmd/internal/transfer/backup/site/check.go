package site

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// CheckHosts asks the target hosts about the directories and addresses that the plan for restoring a backup needs, and
// updates the plan. It fails if a volume cannot be restored to its destination.
func (s *Site) CheckHosts(ctx context.Context, p *Plan) error {
	for _, saved := range p.copies {
		// The successor is the host of this cluster that takes the role of a host in the backup.
		target := p.hosts.successorOf(saved.Host)
		for _, vol := range saved.Volumes {
			if existing, _ := target.Volume(vol.Name); existing.ID == vol.ID || p.hasBegunServices {
				continue // an earlier attempt has restored it
			}
			storage := p.manifest.storageOf(vol)
			if vol.BindSource != "" {
				// No service mounts the volume of a project's directory, so only the backup says where that is.
				storage = volumebinding.Storage{Kind: volumebinding.Directory, Source: vol.Name, Device: vol.BindSource}
			}
			note, err := transfer.CheckDestination(ctx, s.Peers, target, storage)
			if err != nil {
				return fmt.Errorf("cannot restore %s to %s: %w", vol.Name, target.Name(), err)
			}
			if note != "" {
				p.notef("%s", note)
			}
		}
	}

	for _, service := range p.services {
		if err := s.checkRequirements(ctx, p, service); err != nil {
			return fmt.Errorf("check the hosts of %s: %w", service.Spec.Name, err)
		}
	}
	return nil
}

// checkRequirements keeps a service stopped if no host has the files that it reads, or the address of its port.
func (s *Site) checkRequirements(ctx context.Context, p *Plan, service *object.Service) error {
	var required transfer.Requirements
	// These are the sources of the read-only bind mounts that no restored volume provides.
	_, required.BindSources = p.lostPaths(service)
	for _, port := range service.Options.Ports {
		if port.HasOwnAddress() {
			required.Ports = append(required.Ports, port)
		}
	}
	// p.present has the services that exist in the cluster already.
	if service.Stopped || p.present.Services[service.Spec.Name] != nil || len(required.BindSources)+len(required.Ports) == 0 {
		return nil
	}

	var refusal string
	for _, host := range p.nodes {
		if !schedule.Available(host) || !schedule.Meets(constraintsOf(&service.Spec), host) {
			continue
		}
		// required names no image to pull, so CallPrepare only checks.
		result, err := transfer.Call(ctx, s.Peers, transfer.CallPrepare, host.ID, required)
		// One suitable host is enough.
		if err != nil || result.Refusal == "" {
			return err
		}
		refusal = "on " + host.Name() + " " + result.Refusal
	}
	if refusal != "" {
		p.keepStopped(service, refusal)
	}
	return nil
}
