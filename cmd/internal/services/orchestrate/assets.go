package orchestrate

import (
	"cmp"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// previousImage returns the object.Task.PreviousImage for a new task of the service, or "". A release that has never had visitors
// does not count, because no browser has its pages.
func (p *plan) previousImage(s *object.Service) string {
	container := s.Spec.TaskTemplate.ContainerSpec
	if s.Spec.Labels[api.LabelAssets] == "" || container == nil {
		return ""
	}

	var newest, newestServed *object.Task
	for _, t := range p.tasks {
		if t.Service != s.ID || t.Spec.ContainerSpec == nil {
			continue
		}
		if newest == nil || object.Older(newest, t) < 0 {
			newest = t
		}
		hasServed := !t.Status.Started.IsZero() && !t.OnStandby()
		if hasServed && (newestServed == nil || object.Older(newestServed, t) < 0) {
			newestServed = t
		}
	}

	if newestServed != nil && newestServed.Spec.ContainerSpec.Image != container.Image {
		return newestServed.Spec.ContainerSpec.Image
	}
	// The tasks that have served may have left the history, and their successors know what they knew.
	if last := cmp.Or(newestServed, newest); last != nil && last.PreviousImage != container.Image {
		return last.PreviousImage
	}
	return ""
}
