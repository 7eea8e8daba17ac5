package undelete

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/kubernetes/internal/api"
	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// volumeManager changes volumes that exist, which must not get the mark of Manager.
const volumeManager = "kubectl-kvorum"

// counterpartOf returns the volume of a claim, or the claim of a volume. The name is empty if there
// is none.
func counterpartOf(o *stored.Object) stored.Ref {
	switch o.Ref.Resource {
	case stored.Claims:
		return stored.Ref{Resource: stored.Volumes, Name: textOf(o.Object, "spec", "volumeName")}
	case stored.Volumes:
		return claimOf(&o.Unstructured)
	}
	return stored.Ref{}
}

func claimOf(volume *unstructured.Unstructured) stored.Ref {
	return stored.Ref{
		Resource:  stored.Claims,
		Namespace: textOf(volume.Object, "spec", "claimRef", "namespace"),
		Name:      textOf(volume.Object, "spec", "claimRef", "name"),
	}
}

func isRetained(volume *unstructured.Unstructured) bool {
	return textOf(volume.Object, "spec", "persistentVolumeReclaimPolicy") == "Retain"
}

// EndangeredVolumes returns the volumes that will be erased when the deletion reaches their claims.
func (s *Survey) EndangeredVolumes(c *Contents) map[stored.Ref]*unstructured.Unstructured {
	volumes := map[stored.Ref]*unstructured.Unstructured{}
	vanishing := s.Vanishing(c)
	for ref, o := range c.objects {
		volume := s.live[counterpartOf(o)]
		if ref.Resource != stored.Claims || volume == nil || claimOf(volume) != ref {
			continue
		}
		claim, namespace := s.live[ref], s.live[stored.NamespaceRef(ref.Namespace)]
		isDoomed := claim == nil || slices.Contains(vanishing, ref) ||
			(namespace != nil && stored.IsTerminating(namespace))
		if isDoomed && !isRetained(volume) {
			volumes[counterpartOf(o)] = volume
		}
	}
	return volumes
}

// Retain keeps a volume from being erased when its claim is gone.
func Retain(
	ctx context.Context, client *api.Client, ref stored.Ref, volume *unstructured.Unstructured,
) error {
	_, err := client.Modify(ctx, ref, volume, volumeManager, func(o *unstructured.Unstructured) {
		_ = unstructured.SetNestedField(o.Object, "Retain", "spec", "persistentVolumeReclaimPolicy")
	})
	return err
}

func (item *Item) prepareVolume(s *Survey) {
	// A volume whose claim has another UID counts as released, and may then be erased. A claim that
	// was never deleted needs its UID there, though.
	claim := s.live[counterpartOf(item.original)]
	if !isSameAndIntact(claim, types.UID(textOf(item.desired.Object, "spec", "claimRef", "uid"))) {
		releaseByUID(item.desired)
	}
	if !isRetained(item.desired) {
		item.note("was not retained, so ITS STORAGE HAS PROBABLY BEEN ERASED")
	}
}

func (item *Item) prepareClaim(c *Contents, s *Survey) {
	// With this annotation, a claim whose volume has another UID would count as lost.
	fields.RemoveAnnotations(item.desired.Object, "pv.kubernetes.io/bind-completed",
		"pv.kubernetes.io/bound-by-controller")
	if textOf(item.original.Object, "status", "phase") != "Bound" {
		return
	}
	// A claim without its volume still names it, and so stays Pending. With another, its
	// application would start on an empty disk, although the old one may exist outside Kubernetes.
	ref := counterpartOf(item.original)
	switch volume := s.live[ref]; {
	case volume == nil && c.objects[ref] != nil:
		item.volume = ref // it returns as well
	case volume == nil || stored.IsTerminating(volume):
		item.LacksVolume = true
		item.note("its volume %s has been deleted, so THE CONTENTS CANNOT COME BACK", ref.Name)
	case !item.mayBind(volume):
		item.LacksVolume = true
		item.note("its volume %s now belongs to %v, so THE CONTENTS CANNOT COME BACK", ref.Name,
			claimOf(volume))
	default:
		item.volume = ref
		if !isRetained(volume) && item.live == nil {
			item.note("its volume %s is not retained, so its deletion may have begun: check the "+
				"contents", ref.Name)
		}
	}
}

// mayBind reports whether a volume is free, or still reserved for the claim.
func (item *Item) mayBind(volume *unstructured.Unstructured) bool {
	claim := claimOf(volume)
	return claim.Name == "" || claim == item.Ref
}

// releaseByUID keeps a volume reserved for a claim of the same name, whatever its UID.
func releaseByUID(volume *unstructured.Unstructured) {
	unstructured.RemoveNestedField(volume.Object, "spec", "claimRef", "uid")
	unstructured.RemoveNestedField(volume.Object, "spec", "claimRef", "resourceVersion")
}

// reserveVolume lets a retained volume accept the new claim.
func (a *Applier) reserveVolume(ctx context.Context, item *Item) error {
	if item.volume.Name == "" || item.live != nil {
		return nil
	}
	volume, err := a.Client.Get(ctx, item.volume, "v1")
	if err != nil {
		return err
	}
	if volume == nil || !item.mayBind(volume) {
		return fmt.Errorf("its volume %s has just been deleted or taken", item.volume.Name)
	}
	// The claim with the volume's UID may be a new one of the same name, which must keep it.
	if current, err := a.Client.Get(ctx, item.Ref, "v1"); err != nil || current != nil {
		return err
	}
	_, err = a.Client.Modify(ctx, item.volume, volume, volumeManager,
		func(volume *unstructured.Unstructured) {
			if item.mayBind(volume) {
				releaseByUID(volume)
			}
		})
	return err
}
