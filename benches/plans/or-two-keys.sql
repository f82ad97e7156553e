select count(*) as pairs from customer join supplier on c_phone = s_phone or c_acctbal = s_acctbal
