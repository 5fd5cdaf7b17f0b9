# The script. `${name}` is a variable that an earlier step saved. See mod.rs for the fields.

# --- empty cluster
- what: a list in a namespace that does not exist is empty
  call: GET /api/v1/namespaces/script/configmaps
- what: an object cannot go into a namespace that does not exist
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
- what: a namespace is created
  call: POST /api/v1/namespaces
  body: {apiVersion: v1, kind: Namespace, metadata: {name: script}}
- what: a resource that a built-in group does not have
  call: GET /api/v1/namespaces/script/nothings
- what: a group that does not exist
  call: GET /apis/nothing.example.com/v1/things

# --- create
- what: an object is created
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {app: web}}, data: {x: "1"}}
  keep: {a1: /metadata/resourceVersion, a_uid: /metadata/uid}
- what: an object that exists cannot be created
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
- what: an object has a namespace that differs from its path
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b, namespace: default}}
- what: an object has no name
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {}}
- what: an object is of another kind than its path
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: Secret, metadata: {name: b}}
- what: a new object has a version already
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b, resourceVersion: "5"}}
- what: a namespaced object is posted without a namespace
  call: POST /api/v1/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b}}
- what: a secret gets its type and its bytes
  call: POST /api/v1/namespaces/script/secrets
  body: {apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {k: v}}

# --- get
- what: an object is read
  call: GET /api/v1/namespaces/script/configmaps/a
- what: an object that does not exist is read
  call: GET /api/v1/namespaces/script/configmaps/z
- what: only the metadata of an object is read
  call: GET /api/v1/namespaces/script/configmaps/a
  accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
- what: a list of metadata is requested for one object
  call: GET /api/v1/namespaces/script/configmaps/a
  accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1
- what: an unsupported media type is requested
  call: GET /api/v1/namespaces/script/configmaps/a
  accept: application/x-nothing

# --- replace
- what: a write that changes nothing leaves the version
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: script, labels: {app: web}, resourceVersion: "${a1}"}, data: {x: "1"}}
- what: a write with the present version succeeds
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {app: web}, resourceVersion: "${a1}"}, data: {x: "2"}}
  keep: {a2: /metadata/resourceVersion}
- what: a write with an old version is a conflict
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, resourceVersion: "${a1}"}, data: {x: "3"}}
- what: a write without a version overwrites where the kind allows it
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {app: web}}, data: {x: "4"}}
- what: a write has a name that differs from its path
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b}}
- what: a write has a namespace that differs from its path
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: default}}
- what: a write of an object that does not exist
  call: PUT /api/v1/namespaces/script/configmaps/z
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: z}}
- what: a write has a different UID
  call: PUT /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, uid: 00000000-1111-4222-8333-444444444444}, data: {x: "5"}}

# --- merge patch
- what: a patch changes one field and removes another
  call: PATCH /api/v1/namespaces/script/configmaps/a
  body: {metadata: {labels: {tier: front}}, data: {x: null, y: "1"}}
- what: a patch that changes nothing leaves the version
  call: PATCH /api/v1/namespaces/script/configmaps/a
  body: {data: {y: "1"}}
- what: a patch with an old version is a conflict
  call: PATCH /api/v1/namespaces/script/configmaps/a
  body: {metadata: {resourceVersion: "${a1}"}, data: {y: "2"}}
- what: a patch of an object that does not exist
  call: PATCH /api/v1/namespaces/script/configmaps/z
  body: {data: {y: "2"}}

# --- leases
- what: a lease is created by a write
  call: PUT /apis/coordination.k8s.io/v1/namespaces/script/leases/l
  body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: l}, spec: {holderIdentity: one, leaseTransitions: 0}}
  keep: {l1: /metadata/resourceVersion}
- what: a lease that exists cannot be created
  call: POST /apis/coordination.k8s.io/v1/namespaces/script/leases
  body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: l}}
- what: a lease is not overwritten without a version
  call: PUT /apis/coordination.k8s.io/v1/namespaces/script/leases/l
  body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: l}, spec: {holderIdentity: two}}
- what: a lease is taken with its version
  call: PUT /apis/coordination.k8s.io/v1/namespaces/script/leases/l
  body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: l, resourceVersion: "${l1}"}, spec: {holderIdentity: two, leaseTransitions: 1}}
- what: a lease is not taken with an old version
  call: PUT /apis/coordination.k8s.io/v1/namespaces/script/leases/l
  body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: l, resourceVersion: "${l1}"}, spec: {holderIdentity: one, leaseTransitions: 2}}
- what: a lease that is gone is created by a write, whatever version that names
  call: PUT /apis/coordination.k8s.io/v1/namespaces/script/leases/gone
  body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: gone, resourceVersion: "${l1}"}, spec: {holderIdentity: two}}

# --- delete
- what: a deletion has a different UID
  call: DELETE /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: 00000000-1111-4222-8333-444444444444}}
- what: a deletion has an old resourceVersion
  call: DELETE /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: DeleteOptions, preconditions: {resourceVersion: "${a1}"}}
- what: a deletion succeeds
  call: DELETE /api/v1/namespaces/script/configmaps/a
  body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: "${a_uid}"}}
- what: a deletion of an object that does not exist
  call: DELETE /api/v1/namespaces/script/configmaps/a
- what: an object with a finalizer is created
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: held, finalizers: [example.com/hold]}}
- what: an object with a finalizer stays when it is deleted
  call: DELETE /api/v1/namespaces/script/configmaps/held
- what: an object with a finalizer is deleted again
  call: DELETE /api/v1/namespaces/script/configmaps/held
- what: the last finalizer is removed and the object with it
  call: PATCH /api/v1/namespaces/script/configmaps/held
  body: {metadata: {finalizers: null}}
- what: the object whose last finalizer was removed is gone
  call: GET /api/v1/namespaces/script/configmaps/held

- what: a watch of that object
  watch: held
  call: GET /api/v1/namespaces/script/configmaps?watch=1&resourceVersion=${l1}&fieldSelector=metadata.name%3Dheld&timeoutSeconds=60
- what: it was added, marked for deletion and deleted
  from: held
  events: 3
- what: a namespace selected by its name
  call: GET /api/v1/namespaces?fieldSelector=metadata.name%3Dscript

# --- status and generation of built-in kinds
- what: a new Ingress has no status and the first generation
  call: POST /apis/networking.k8s.io/v1/namespaces/script/ingresses
  body:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: i, generation: 7}
    spec: {ingressClassName: nginx, defaultBackend: {service: {name: web, port: {number: 80}}}}
    status: {loadBalancer: {ingress: [{ip: 198.51.100.1}]}}
  keep: {i1: /metadata/resourceVersion}
- what: a change of the spec raises the generation
  call: PATCH /apis/networking.k8s.io/v1/namespaces/script/ingresses/i
  body: {spec: {defaultBackend: {service: {port: {number: 81}}}}}
- what: a change of labels leaves the generation
  call: PATCH /apis/networking.k8s.io/v1/namespaces/script/ingresses/i
  body: {metadata: {labels: {a: b}}}
- what: a status is patched
  call: PATCH /apis/networking.k8s.io/v1/namespaces/script/ingresses/i/status
  body: {status: {loadBalancer: {ingress: [{ip: 198.51.100.2}]}}}
  keep: {i2: /metadata/resourceVersion}
- what: a status that is unchanged leaves the version
  call: PATCH /apis/networking.k8s.io/v1/namespaces/script/ingresses/i/status
  body: {status: {loadBalancer: {ingress: [{ip: 198.51.100.2}]}}}
- what: a status with an old version is a conflict
  call: PATCH /apis/networking.k8s.io/v1/namespaces/script/ingresses/i/status
  body: {metadata: {resourceVersion: "${i1}"}, status: {loadBalancer: {}}}
- what: a write of the status leaves the spec and takes labels
  call: PUT /apis/networking.k8s.io/v1/namespaces/script/ingresses/i/status
  body:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: i, labels: {a: c}, resourceVersion: "${i2}"}
    spec: {ingressClassName: other, defaultBackend: {service: {name: web, port: {number: 99}}}}
    status: {loadBalancer: {ingress: [{hostname: lb.example.com}]}}
- what: a status patched beside the subresource is not taken
  call: PATCH /apis/networking.k8s.io/v1/namespaces/script/ingresses/i
  body: {status: {loadBalancer: {ingress: [{ip: 198.51.100.9}]}}}
- what: the status is read
  call: GET /apis/networking.k8s.io/v1/namespaces/script/ingresses/i/status
- what: a kind without a status subresource
  call: GET /api/v1/namespaces/script/configmaps/a/status
- what: a list of Ingresses
  call: GET /apis/networking.k8s.io/v1/namespaces/script/ingresses
- what: an IngressClass is in no namespace
  call: POST /apis/networking.k8s.io/v1/ingressclasses
  body: {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: script}, spec: {controller: example.com/c}}
- what: an IngressClass is deleted
  call: DELETE /apis/networking.k8s.io/v1/ingressclasses/script
- what: a new EndpointSlice
  call: POST /apis/discovery.k8s.io/v1/namespaces/script/endpointslices
  body:
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: {name: e, labels: {kubernetes.io/service-name: web}}
    addressType: IPv4
    ports: [{name: http, port: 8080, protocol: TCP}]
    endpoints: [{addresses: [198.51.100.7], conditions: {ready: true}}]
- what: other endpoints raise the generation
  call: PATCH /apis/discovery.k8s.io/v1/namespaces/script/endpointslices/e
  body: {endpoints: [{addresses: [198.51.100.8], conditions: {ready: false}}]}
- what: other labels raise the generation of an EndpointSlice
  call: PATCH /apis/discovery.k8s.io/v1/namespaces/script/endpointslices/e
  body: {metadata: {labels: {a: b}}}
- what: annotations leave the generation of an EndpointSlice
  call: PATCH /apis/discovery.k8s.io/v1/namespaces/script/endpointslices/e
  body: {metadata: {annotations: {a: b}}}

# --- custom resources
- what: a custom resource before its definition
  call: GET /apis/script.example.com/v1/namespaces/script/things
- what: a definition is created
  call: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  brief: true
  body:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: things.script.example.com}
    spec:
      group: script.example.com
      scope: Namespaced
      names: {plural: things, singular: thing, kind: Thing, listKind: ThingList}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {status: {}}
        schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
      - name: v1beta1
        served: true
        storage: false
        subresources: {status: {}}
        schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
- what: a custom resource after its definition
  call: GET /apis/script.example.com/v1/namespaces/script/things
  until: 200
- what: a custom resource is created without its status
  call: POST /apis/script.example.com/v1/namespaces/script/things
  body: {apiVersion: script.example.com/v1, kind: Thing, metadata: {name: t, labels: {app: web}}, spec: {x: 1}, status: {y: 1}}
  keep: {t1: /metadata/resourceVersion}
- what: a custom resource is not overwritten without a version
  call: PUT /apis/script.example.com/v1/namespaces/script/things/t
  body: {apiVersion: script.example.com/v1, kind: Thing, metadata: {name: t}, spec: {x: 2}}
- what: a write of a custom resource keeps its status and raises the generation
  call: PUT /apis/script.example.com/v1/namespaces/script/things/t
  body: {apiVersion: script.example.com/v1, kind: Thing, metadata: {name: t, resourceVersion: "${t1}", labels: {app: web}}, spec: {x: 2}, status: {y: 5}}
  keep: {t2: /metadata/resourceVersion}
- what: a write of a custom status leaves spec, labels and generation
  call: PUT /apis/script.example.com/v1/namespaces/script/things/t/status
  body: {apiVersion: script.example.com/v1, kind: Thing, metadata: {name: t, resourceVersion: "${t2}", labels: {app: api}}, spec: {x: 3}, status: {y: 6}}
- what: a custom status is patched
  call: PATCH /apis/script.example.com/v1/namespaces/script/things/t/status
  body: {status: {y: null, z: [1, 2]}, spec: {x: 4}}
- what: a custom status with an old version is a conflict
  call: PATCH /apis/script.example.com/v1/namespaces/script/things/t/status
  body: {metadata: {resourceVersion: "${t2}"}, status: {z: []}}
- what: custom resources include their kind in lists
  call: GET /apis/script.example.com/v1/namespaces/script/things
- what: the same in another version
  call: GET /apis/script.example.com/v1beta1/namespaces/script/things
- what: only the metadata of custom resources
  call: GET /apis/script.example.com/v1/things
  accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1
- what: a field of custom resources that selectors do not know
  call: GET /apis/script.example.com/v1/things?fieldSelector=spec.x%3D1
- what: a custom resource with a finalizer
  call: POST /apis/script.example.com/v1beta1/namespaces/script/things
  body: {apiVersion: script.example.com/v1beta1, kind: Thing, metadata: {name: u, finalizers: [example.com/hold]}, spec: {x: 1}}
- what: a deletion that waits for a finalizer raises the generation
  call: DELETE /apis/script.example.com/v1/namespaces/script/things/u
- what: a custom resource whose last finalizer is removed
  call: PATCH /apis/script.example.com/v1/namespaces/script/things/u
  body: {metadata: {finalizers: []}}
- what: a watch of custom resources
  watch: things
  call: GET /apis/script.example.com/v1/things?watch=1&allowWatchBookmarks=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&timeoutSeconds=60
- what: the initial events and the bookmark of custom resources
  from: things
  events: 2
- what: a custom resource is deleted
  call: DELETE /apis/script.example.com/v1/namespaces/script/things/t
- what: the watch of custom resources reports it
  from: things
  events: 1
- what: the definition is deleted
  call: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.script.example.com
  brief: true
- what: a custom resource after its definition was removed
  call: GET /apis/script.example.com/v1/namespaces/script/things
  until: 404

# --- lists
- what: a first object for lists
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: p, labels: {app: web, tier: front}}}
  keep: {p1: /metadata/resourceVersion}
- what: a second object for lists
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: q, labels: {app: api}}}
- what: a third object for lists
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: r}}
- what: a fourth object for lists
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: s, labels: {app: web}}}
  keep: {s1: /metadata/resourceVersion}
- what: the first page of a list
  call: GET /api/v1/namespaces/script/configmaps?limit=2
  keep: {page: /metadata/continue, listed: /metadata/resourceVersion}
- what: an object is added between two pages
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: qq}}
- what: an object is removed between two pages
  call: DELETE /api/v1/namespaces/script/configmaps/r
- what: an object changes between two pages
  call: PATCH /api/v1/namespaces/script/configmaps/s
  body: {data: {x: "1"}}
- what: the second page shows what was there at the first
  call: GET /api/v1/namespaces/script/configmaps?limit=2&continue=${page}
- what: a page with a version beside its token
  call: GET /api/v1/namespaces/script/configmaps?limit=2&continue=${page}&resourceVersion=${p1}
- what: a token that is invalid
  call: GET /api/v1/namespaces/script/configmaps?limit=2&continue=nothing
- what: the list as it was
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=${listed}&resourceVersionMatch=Exact
# It also makes sure that the real server's cache, which may lag, is as new as this.
- what: a page with a selector counts only what it selects
  call: GET /api/v1/namespaces/script/configmaps?labelSelector=app%3Dweb&limit=1
- what: a list not older than a version is as it is
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=${listed}&resourceVersionMatch=NotOlderThan
- what: a list of any version
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=0
- what: a list of any version has no pages
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=0&limit=1
- what: a page that begins at a version
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=${listed}&limit=3
- what: a list not older than a version of the future
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=999999999&resourceVersionMatch=NotOlderThan
- what: a list of a version that is invalid
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=abc
- what: a match without a version
  call: GET /api/v1/namespaces/script/configmaps?resourceVersionMatch=Exact
- what: an exact match of any version
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=0&resourceVersionMatch=Exact
- what: a match that is invalid
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=5&resourceVersionMatch=Sometimes
- what: initial events of a list
  call: GET /api/v1/namespaces/script/configmaps?sendInitialEvents=true
- what: a limit that is invalid
  call: GET /api/v1/namespaces/script/configmaps?limit=many
- what: labels that match an in selector
  call: GET /api/v1/namespaces/script/configmaps?labelSelector=app%20in%20(web,%20api),!tier
- what: labels that match a notin selector
  call: GET /api/v1/namespaces/script/configmaps?labelSelector=app%20notin%20(web)
- what: a label that exists and another that is not so
  call: GET /api/v1/namespaces/script/configmaps?labelSelector=app,tier!%3Dfront
- what: a label selector that cannot be read
  call: GET /api/v1/namespaces/script/configmaps?labelSelector=app%20in%20web
- what: an object selected by name
  call: GET /api/v1/configmaps?fieldSelector=metadata.name%3Dp,metadata.namespace%3Dscript
- what: objects selected by another name
  call: GET /api/v1/namespaces/script/configmaps?fieldSelector=metadata.name!%3Dp
- what: a field that selectors do not know
  call: GET /api/v1/namespaces/script/configmaps?fieldSelector=data.x%3D1
- what: a secret selected by its type
  call: GET /api/v1/secrets?fieldSelector=type%3DOpaque,metadata.namespace%3Dscript
- what: only the metadata of a list
  call: GET /api/v1/namespaces/script/configmaps?labelSelector=app%3Dapi
  accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1
- what: the metadata of one object is requested for a list
  call: GET /api/v1/namespaces/script/configmaps
  accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1

# --- watches
- what: a watch from a version
  watch: past
  call: GET /api/v1/namespaces/script/configmaps?watch=1&resourceVersion=${p1}&timeoutSeconds=60
- what: what happened since, in order
  from: past
  events: 6
- what: a watch with a selector
  watch: chosen
  call: GET /api/v1/namespaces/script/configmaps?watch=true&resourceVersion=${s1}&labelSelector=app%3Dweb&timeoutSeconds=60
- what: a watch of one name
  watch: named
  call: GET /api/v1/configmaps?watch=1&resourceVersion=${s1}&fieldSelector=metadata.name%3Dw,metadata.namespace%3Dscript&timeoutSeconds=60
- what: a watch of metadata
  watch: metadata
  call: GET /api/v1/namespaces/script/configmaps?watch=1&resourceVersion=${s1}&fieldSelector=metadata.name%3Dw&timeoutSeconds=60
  accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
- what: an object is added that is selected
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: w, labels: {app: web}}, data: {x: "1"}}
- what: it changes
  call: PATCH /api/v1/namespaces/script/configmaps/w
  body: {data: {x: "2"}}
- what: it is not selected any more
  call: PATCH /api/v1/namespaces/script/configmaps/w
  body: {metadata: {labels: {app: api}}}
- what: it changes while it is not selected
  call: PATCH /api/v1/namespaces/script/configmaps/w
  body: {data: {x: "3"}}
- what: it is selected again
  call: PATCH /api/v1/namespaces/script/configmaps/w
  body: {metadata: {labels: {app: web}}}
- what: it is removed
  call: DELETE /api/v1/namespaces/script/configmaps/w
- what: the watch with a selector reports objects entering and leaving the selection
  from: chosen
  events: 6
- what: the watch of one name reports everything
  from: named
  events: 6
- what: the watch of metadata reports metadata
  from: metadata
  events: 6
- what: a watch that begins with the initial events and a bookmark
  watch: streaming
  call: GET /api/v1/namespaces/script/configmaps?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&labelSelector=app&timeoutSeconds=60
- what: the same for metadata
  watch: streaming-metadata
  call: GET /api/v1/namespaces/script/configmaps?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&labelSelector=app%3Dapi&timeoutSeconds=60
  accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1
- what: a watch without a version begins with the initial events
  watch: nowhere
  call: GET /api/v1/namespaces/script/configmaps?watch=1&labelSelector=app%3Dweb&timeoutSeconds=60
- what: a watch without a version with bookmarks marks the end of the initial events
  watch: anywhere
  call: GET /api/v1/namespaces/script/configmaps?watch=1&resourceVersion=0&allowWatchBookmarks=true&labelSelector=app%3Dweb&timeoutSeconds=60
- what: an object is added behind the initial events
  call: POST /api/v1/namespaces/script/configmaps
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: z, labels: {app: web}}}
- what: the initial events, the bookmark, and later events
  from: streaming
  events: 5
- what: the same for metadata, to which nothing came
  from: streaming-metadata
  events: 2
- what: the initial events and later events, without a bookmark
  from: nowhere
  events: 3
- what: the initial events, the bookmark, and later events, from any version
  from: anywhere
  events: 4
- what: initial events without a match
  watch: refused
  call: GET /api/v1/namespaces/script/configmaps?watch=1&sendInitialEvents=true
- what: a match without initial events
  watch: refused
  call: GET /api/v1/namespaces/script/configmaps?watch=1&resourceVersion=1&resourceVersionMatch=NotOlderThan
- what: a watch with a selector that cannot be read
  watch: refused
  call: GET /api/v1/namespaces/script/configmaps?watch=1&labelSelector=app%20in%20web
- what: a watch that lasts a second
  watch: short
  call: GET /api/v1/namespaces/script/configmaps?watch=1&labelSelector=app%3Dapi&timeoutSeconds=1
- what: it ends by itself
  from: short

# --- compaction
- what: the history is compacted
  compact: true
- what: a list as it was before that
  call: GET /api/v1/namespaces/script/configmaps?resourceVersion=2&resourceVersionMatch=Exact
  until: 410
# {"v":"meta.k8s.io/v1","rv":2,"start":"p\u0000"}
- what: a page of a list from before that
  call: GET /api/v1/namespaces/script/configmaps?limit=2&continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6Miwic3RhcnQiOiJwXHUwMDAwIn0
  until: 410
  keep: {inconsistent: /metadata/continue}
- what: the rest of that list as it is now
  call: GET /api/v1/namespaces/script/configmaps?limit=2&continue=${inconsistent}
- what: a watch from before that
  watch: expired
  call: GET /api/v1/namespaces/script/configmaps?watch=1&resourceVersion=2&timeoutSeconds=60
- what: it reports 410 and ends
  from: expired
