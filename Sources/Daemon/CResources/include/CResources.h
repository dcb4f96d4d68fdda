// The text files that are built into the programs. Each is UTF-8 and ends with a NUL.
//
// SwiftPM can embed files too, but as Swift array literals, which take many seconds to compile.
#pragma once

/// Configs/mds.yml.
extern const unsigned char *_Nonnull const cresources_mds_example;
/// Configs/peer.yml.
extern const unsigned char *_Nonnull const cresources_peer_example;
/// Configs/reference/mds.yml.
extern const unsigned char *_Nonnull const cresources_mds_reference;
/// Configs/reference/peer.yml.
extern const unsigned char *_Nonnull const cresources_peer_reference;
/// The page of the dashboard.
extern const unsigned char *_Nonnull const cresources_dashboard;
/// The OpenAPI description of the admin API.
extern const unsigned char *_Nonnull const cresources_openapi;
