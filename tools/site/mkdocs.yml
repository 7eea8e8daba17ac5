# Builds the manual as a static site: run "make docs-site". The navigation comes from
# docs/README.md; see hooks.py.
site_name: Kvorum
repo_url: https://github.com/kvorum/kvorum
edit_uri: ""
docs_dir: ../../docs
site_dir: ../../dist/site
hooks: [hooks.py]
strict: true
validation:
  anchors: warn
  unrecognized_links: warn
  nav: {omitted_files: ignore}
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.tabs, search.highlight]
markdown_extensions:
  - tables
  - pymdownx.tasklist
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
