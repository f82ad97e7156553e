select s_nationkey, count(*) as pairs
from supplier join customer
    on c_nationkey = s_nationkey and c_acctbal between s_acctbal - 10 and s_acctbal + 10
group by s_nationkey
