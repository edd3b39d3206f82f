"""Finds misspelled actions. A denial of such an action would protect nothing.

The names are those of AWS's Service Authorization Reference, of MinIO's policies, and of
`storage.access_review`. Of other services' actions, only the form is checked.
"""

from __future__ import annotations

import re
from typing import Final

from storage.s3.policy.actions import ALL_ACTIONS, MINIO_ACTIONS
from storage.s3.policy.error import PolicyError
from storage.s3.policy.glob import parse_glob

_UNSUPPORTED_S3: Final = """
    associateaccessgrantsidentitycenter createaccessgrant createaccessgrantsinstance
    createaccessgrantslocation createaccesspoint createaccesspointforobjectlambda
    createbucketmetadatatableconfiguration createmultiregionaccesspoint createsession
    createstoragelensgroup deleteaccessgrant deleteaccessgrantsinstance
    deleteaccessgrantsinstanceresourcepolicy deleteaccessgrantslocation deleteaccesspoint
    deleteaccesspointforobjectlambda deleteaccesspointpolicy deleteaccesspointpolicyforobjectlambda
    deletebucketmetadatatableconfiguration deletejobtagging deletemultiregionaccesspoint
    deleteobjectannotation deletestoragelensconfiguration deletestoragelensconfigurationtagging
    deletestoragelensgroup describejob describemultiregionaccesspointoperation
    dissociateaccessgrantsidentitycenter getaccessgrant getaccessgrantsinstance
    getaccessgrantsinstanceforprefix getaccessgrantsinstanceresourcepolicy getaccessgrantslocation
    getaccesspoint getaccesspointconfigurationforobjectlambda getaccesspointforobjectlambda
    getaccesspointpolicy getaccesspointpolicyforobjectlambda getaccesspointpolicystatus
    getaccesspointpolicystatusforobjectlambda getaccountpublicaccessblock getbucketabac
    getbucketmetadatatableconfiguration getdataaccess getjobtagging getmultiregionaccesspoint
    getmultiregionaccesspointpolicy getmultiregionaccesspointpolicystatus
    getmultiregionaccesspointroutes getobjectannotation getstoragelensconfiguration
    getstoragelensconfigurationtagging getstoragelensdashboard getstoragelensgroup listaccessgrants
    listaccessgrantsinstances listaccessgrantslocations listaccesspointsforobjectlambda
    listcalleraccessgrants listjobs listmultiregionaccesspoints listobjectannotations
    liststoragelensconfigurations liststoragelensgroups pausereplication
    putaccessgrantsinstanceresourcepolicy putaccesspointconfigurationforobjectlambda
    putaccesspointpolicy putaccesspointpolicyforobjectlambda putaccesspointpublicaccessblock
    putaccountpublicaccessblock putbucketabac putjobtagging putmultiregionaccesspointpolicy
    putobjectannotation putstoragelensconfiguration putstoragelensconfigurationtagging renameobject
    submitmultiregionaccesspointroutes updateaccessgrantslocation
    updatebucketmetadataannotationtableconfiguration updatebucketmetadatainventorytableconfiguration
    updatebucketmetadatajournaltableconfiguration updatejobpriority updatejobstatus
    updatestoragelensgroup
"""
_IAM: Final = """
    acceptdelegationrequest addclientidtoopenidconnectprovider addroletoinstanceprofile
    addusertogroup associatedelegationrequest attachgrouppolicy attachrolepolicy attachuserpolicy
    changepassword createaccesskey createaccountalias createdelegationrequest creategroup
    createinstanceprofile createloginprofile createopenidconnectprovider createpolicy
    createpolicyversion createrole createsamlprovider createservicelinkedrole
    createservicespecificcredential createuser createvirtualmfadevice deactivatemfadevice
    deleteaccesskey deleteaccountalias deleteaccountpasswordpolicy deletecloudfrontpublickey
    deletegroup deletegrouppolicy deleteinstanceprofile deleteloginprofile
    deleteopenidconnectprovider deletepolicy deletepolicyversion deleterole
    deleterolepermissionsboundary deleterolepolicy deletesamlprovider deleteservercertificate
    deleteservicelinkedrole deleteservicespecificcredential deletesigningcertificate
    deletesshpublickey deleteuser deleteuserpermissionsboundary deleteuserpolicy
    deletevirtualmfadevice detachgrouppolicy detachrolepolicy detachuserpolicy
    disableorganizationsrootcredentialsmanagement disableorganizationsrootsessions
    disableoutboundwebidentityfederation enablemfadevice
    enableorganizationsrootcredentialsmanagement enableorganizationsrootsessions
    enableoutboundwebidentityfederation generatecredentialreport generateorganizationsaccessreport
    generateservicelastaccesseddetails getaccesskeylastused getaccountauthorizationdetails
    getaccountemailaddress getaccountname getaccountpasswordpolicy getaccountsummary
    getbucketexposure getcloudfrontpublickey getcontextkeysforcustompolicy
    getcontextkeysforprincipalpolicy getcredentialreport getdelegationrequest getgroup
    getgrouppolicy gethumanreadablesummary getinstanceprofile getloginprofile getmfadevice
    getopenidconnectprovider getorganizationsaccessreport getoutboundwebidentityfederationinfo
    getownaccess getpolicy getpolicyversion getrole getrolepolicy getsamlprovider
    getservercertificate getservicelastaccesseddetails getservicelastaccesseddetailswithentities
    getservicelinkedroledeletionstatus getsshpublickey getuser getuserpolicy listaccesskeys
    listaccountaccesskeys listaccountaliases listattachedgrouppolicies listattachedrolepolicies
    listattacheduserpolicies listcloudfrontpublickeys listdelegationrequests listentitiesforpolicy
    listgrouppolicies listgroups listgroupsforuser listinstanceprofiles listinstanceprofilesforrole
    listinstanceprofiletags listmfadevices listmfadevicetags listopenidconnectproviders
    listopenidconnectprovidertags listorganizationsfeatures listpolicies
    listpoliciesgrantingserviceaccess listpolicytags listpolicyversions listrolepolicies listroles
    listroletags listsamlproviders listsamlprovidertags listservercertificates
    listservercertificatetags listservicespecificcredentials listsigningcertificates
    listsshpublickeys liststsregionalendpointsstatus listuserpolicies listusers listusertags
    listvirtualmfadevices passrole putgrouppolicy putrolepermissionsboundary putrolepolicy
    putuserpermissionsboundary putuserpolicy rejectdelegationrequest
    removeclientidfromopenidconnectprovider removerolefrominstanceprofile removeuserfromgroup
    resetservicespecificcredential resyncmfadevice senddelegationtoken setdefaultpolicyversion
    setsecuritytokenservicepreferences setstsregionalendpointstatus simulateaccess
    simulatecustompolicy simulateprincipalpolicy taginstanceprofile tagmfadevice
    tagopenidconnectprovider tagpolicy tagrole tagsamlprovider tagservercertificate taguser
    untaginstanceprofile untagmfadevice untagopenidconnectprovider untagpolicy untagrole
    untagsamlprovider untagservercertificate untaguser updateaccesskey updateaccountemailaddress
    updateaccountname updateaccountpasswordpolicy updateassumerolepolicy updatecloudfrontpublickey
    updategroup updateloginprofile updateopenidconnectproviderthumbprint updaterole
    updateroledescription updatesamlprovider updateservercertificate updateservicespecificcredential
    updatesigningcertificate updatesshpublickey updateuser uploadcloudfrontpublickey
    uploadservercertificate uploadsigningcertificate uploadsshpublickey
"""
_STS: Final = """
    assumerole assumerolewithsaml assumerolewithwebidentity assumeroot decodeauthorizationmessage
    getaccesskeyinfo getcalleridentity getdelegatedaccesstoken getfederationtoken
    getservicebearertoken getsessiontoken getwebidentitytoken setcontext setsourceidentity
    taggetwebidentitytoken tagsession
"""
_ADMIN: Final = """
    addusertogroup attachuserorgrouppolicy bandwidthmonitor cancelbatchjob clusterinfo configupdate
    consolelog createpolicy createserviceaccount createuser datausageinfo decommission deletepolicy
    deleteuser describebatchjob disablegroup disableuser driveinfo drivelist enablegroup enableuser
    exportbucketmetadata exportiam forceunlock generatebatchjob getbucketquota getbuckettarget
    getgroup getpolicy getuser heal importbucketmetadata importiam inspectdata inventorycontrol
    kmscreatekey kmskeystatus licenseinfo listbatchjobs listgroups listserviceaccounts
    listtemporaryaccounts listtier listuserpolicies listusers nodeinfo nodelist obdinfo poolinfo
    poollist profiling prometheus rebalance removeserviceaccount removeuserfromgroup replicationdiff
    serverinfo servertrace serverupdate servicecordon servicefreeze servicerestart servicestop
    setbucketquota setbuckettarget setinfo settier sitereplicationadd sitereplicationdisable
    sitereplicationinfo sitereplicationoperation sitereplicationremove sitereplicationresync
    startbatchjob storageinfo toplocksinfo updatepolicyassociation updateserviceaccount
"""
_FORM: Final = re.compile(r"\*|[\w*?-]+:[\w*?-]+", re.ASCII)
_EXACT_S3: Final = [action.removeprefix("s3:") for action in (*ALL_ACTIONS, *MINIO_ACTIONS)]
_NAMES: Final = {
    "s3": [*_EXACT_S3, *_UNSUPPORTED_S3.split()],
    "iam": _IAM.split(),
    "sts": _STS.split(),
    "admin": _ADMIN.split(),
}


def check_action(pattern: str, *, exact_case: bool = False) -> None:
    """Check that an action of a policy, which may have wildcards, matches one that exists.

    Args:
        exact_case: whether an action of S3 must be written exactly as it is documented.

    Raises:
        PolicyError: it matches none.
    """
    service, _, name = pattern.partition(":")
    names, glob = _NAMES.get(service.lower()), parse_glob(name, has_variables=False)
    if names is None:
        is_valid = bool(_FORM.fullmatch(pattern))
    elif exact_case and service.lower() == "s3":
        is_valid = service == "s3" and any(glob.matches(one, {}) for one in _EXACT_S3)
    else:
        is_valid = any(glob.matches(one, {}, ignore_case=True) for one in names)
    if not is_valid:
        raise PolicyError(f"Policy has invalid action: {pattern[:64]}")
