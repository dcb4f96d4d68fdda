#include "CResources.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

const unsigned char *const cresources_mds_example = (const unsigned char[]){
#embed "../../../Configs/mds.yml" suffix(, 0)
};

const unsigned char *const cresources_peer_example = (const unsigned char[]){
#embed "../../../Configs/peer.yml" suffix(, 0)
};

const unsigned char *const cresources_mds_reference = (const unsigned char[]){
#embed "../../../Configs/reference/mds.yml" suffix(, 0)
};

const unsigned char *const cresources_peer_reference = (const unsigned char[]){
#embed "../../../Configs/reference/peer.yml" suffix(, 0)
};

const unsigned char *const cresources_dashboard = (const unsigned char[]){
#embed "../AdminServer/Dashboard/dashboard.html" suffix(, 0)
};

const unsigned char *const cresources_openapi = (const unsigned char[]){
#embed "../AdminServer/Dashboard/openapi.json" suffix(, 0)
};
