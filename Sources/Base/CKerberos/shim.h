#include <gssapi/gssapi_ext.h>
#include <gssapi/gssapi_krb5.h>
#include <krb5.h>
#include <sys/types.h>

#include <nfsidmap.h>
#include <nfsidmap_plugin.h>

// Swift imports neither function-like macros nor, in concurrent code, mutable globals.
static inline int ckerberos_is_error(OM_uint32 major) { return GSS_ERROR(major) != 0; }
static inline gss_OID ckerberos_service_name_type(void) { return GSS_C_NT_HOSTBASED_SERVICE; }
